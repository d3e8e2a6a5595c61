// What every drawing needs.

/** Gives a canvas as many dots as its place on the screen has; how wide and how high that is. */
function fitted(canvas) {
  const [width, height] = [canvas.clientWidth, canvas.clientHeight];
  canvas.width = Math.round(width * devicePixelRatio);
  canvas.height = Math.round(height * devicePixelRatio);
  return [width, height];
}

function begin(canvas) {
  const pen = canvas.getContext("2d");
  pen.setTransform(devicePixelRatio, 0, 0, devicePixelRatio, 0, 0);
  return pen;
}

function drawClipped(pen, text, x, y, width) {
  if (width < 20) return;
  const fits = Math.floor((text.length * width) / Math.max(1, pen.measureText(text).width));
  pen.fillText(fits >= text.length ? text : `${text.slice(0, Math.max(1, fits - 1))}…`, x, y);
}

function drawHead(pen, x0, y0, x1, y1) {
  const angle = Math.atan2(y1 - y0, x1 - x0);
  pen.beginPath();
  pen.moveTo(x1, y1);
  for (const turn of [-0.4, 0.4]) pen.lineTo(x1 - 8 * Math.cos(angle + turn), y1 - 8 * Math.sin(angle + turn));
  pen.fill();
}

function drawCross(pen, x, y) {
  pen.beginPath();
  for (const side of [-1, 1]) {
    pen.moveTo(x - 4, y - 4 * side);
    pen.lineTo(x + 4, y + 4 * side);
  }
  pen.stroke();
}

/** The next of 1, 2, 5, 10, 20, 50 ... */
function roundUp(span) {
  const power = 10 ** Math.floor(Math.log10(span));
  return [1, 2, 5, 10].find((factor) => factor * power >= span) * power;
}
