"""One page in a headless Chromium, driven by Playwright."""

from pathlib import Path

from playwright.sync_api import sync_playwright


class Tab:
    """Collects script errors, console errors and network requests in `complaints`."""

    def __init__(self, program, scheme="light"):
        self.playwright = sync_playwright().start()
        self.browser = self.playwright.chromium.launch(executable_path=program, args=["--disable-gpu"])
        self.page = self.browser.new_page(viewport={"width": 1440, "height": 900}, color_scheme=scheme)
        self.complaints = []
        self.page.on("pageerror", lambda error: self.complaints.append(str(error)))
        self.page.on("console", self.on_console)
        self.page.on("request", self.on_request)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.browser.close()
        self.playwright.stop()

    def on_console(self, message):
        if message.type in ("error", "assert"):
            self.complaints.append(message.text)

    def on_request(self, request):
        if not request.url.startswith(("file:", "blob:", "data:")):
            self.complaints.append(f"network request for {request.url}")

    def open(self, path):
        self.page.goto(Path(path).resolve().as_uri())

    def get(self, expression):
        return self.page.evaluate(expression)

    def wait(self, expression):
        self.page.wait_for_function(f"() => Boolean({expression})")

    def mouse(self, kind, x, y, **wheel):
        self.page.mouse.move(x, y)
        if kind == "Wheel":
            self.page.mouse.wheel(wheel["deltaX"], wheel["deltaY"])

    def click(self, x, y):
        self.page.mouse.click(x, y)

    def drag(self, x, y, to_x, to_y):
        self.page.mouse.move(x, y)
        self.page.mouse.down()
        self.page.mouse.move(to_x, to_y, steps=3)
        self.page.mouse.up()

    def screenshot(self, path):
        self.page.screenshot(path=path)
