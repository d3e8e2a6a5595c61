// What is said in words: the verdict, the story, and the step that is selected.

function element(name, attributes = {}, ...children) {
  const made = document.createElement(name);
  Object.assign(made, attributes);
  made.append(...children);
  return made;
}

/** The sentences at the top. */
function tellVerdict(run, follow, select) {
  const { facts } = run;
  const { failure } = facts;
  const say = (id, text) => {
    const place = document.getElementById(id);
    place.textContent = withShortNames(text ?? "");
    place.hidden = !text;
  };
  const capital = (text) => text.charAt(0).toUpperCase() + text.slice(1);
  document.body.classList.toggle("failed", Boolean(failure));
  document.title = failure ? `${failure.word}: ${facts.name}` : facts.name;
  if (failure) {
    const who = failure.lane === null ? "This run" : capital(run.laneName(failure.lane));
    const what = failure.breaks ? `broke ${failure.word}` : (ENDS[failure.word] ?? `failed (${failure.word})`);
    say("headline", `${who} ${what}${failure.group === null ? "" : ` in group ${failure.group}`}, at ${seconds(facts.end)}`);
    say("promise", failure.promise && `The promise: ${failure.promise}.`);
    say("seen", `Observed: ${failure.what}`);
    const seen = document.getElementById("seen");
    if (!facts.guest) seen.replaceChildren(...withOps(seen.textContent, follow));
    tellWhy(run, failure.no_return, select);
  } else {
    say("headline", `All invariants held for ${seconds(facts.end)}`);
  }
  const thinned = facts.left_out
    ? ` This run is long: its first ${count(facts.left_out)} steps are left out here, up to ${seconds(run.step_at[0])}; roles and faults are shown for the whole run.`
    : "";
  const several = (number, word) => `${count(number)} ${word}${number === 1 ? "" : "s"}`;
  const size = [
    several(facts.steps, "step"),
    several(run.nodes, "node"),
    ...(facts.guest ? [] : [several(facts.groups.length, "group")]),
    several(facts.lanes.length - run.nodes, "client"),
    several(facts.faults.length, "fault"),
  ];
  say("setup", `${facts.name}: ${size.join(", ")}.${thinned} Replay: ${facts.replay}`);
  document.getElementById("setup").title = facts.setup;
}

/** When the failure could be escaped no more, and what closed the door. */
function tellWhy(run, door, select) {
  if (!door) return;
  const why = document.getElementById("why");
  why.hidden = false;
  if (door.at === null) {
    why.textContent = "Why: the run fails even without faults.";
    return;
  }
  const step = run.stepAt(door.at);
  const what = door.fault ?? (step === null ? "the next step" : `${run.laneName(run.step_lane[step])} ${run.summary(step)}`);
  const button = element("button", { type: "button", className: "op", title: "Show it", onclick: () => select(step) }, withShortNames(what));
  why.replaceChildren(`Why: until ${seconds(door.at)} the run could still pass. The decisive event: `, button, ".");
}

/** How a run ends that breaks no promise. */
const ENDS = { panic: "panicked", halt: "halted", spins: "looped without time advancing", unexpected: "missed an expectation" };

/** A text in which a click on an op shows what became of it. */
function withOps(text, follow) {
  return text.split(/\b(op \d+)\b/).map((part) => {
    const op = /^op (\d+)$/.exec(part);
    if (!op) return part;
    return element(
      "button",
      { type: "button", className: "op", title: "Follow this op", onclick: () => follow(Number(op[1])) },
      part,
    );
  });
}

function count(number) {
  return number.toLocaleString("en");
}

/** What happened, in order, up to the failure: of the group that is shown, and of whatever concerns all. */
function tellStory(run, group, goTo) {
  const { facts } = run;
  const told = facts.story.filter((line) => !group || line.group === null || line.group === group);
  const list = document.querySelector("#story ol");
  document.querySelector("#story h2").textContent = facts.failure ? "Timeline of the failure" : "Timeline";
  const guilty = facts.failure?.lane == null ? null : new RegExp(`\\b${run.laneName(facts.failure.lane)}\\b`);
  const line = ({ at, what }) => {
    const text = element(
      "button",
      { type: "button", onclick: () => goTo(at) },
      element("time", {}, seconds(at)),
      withShortNames(what),
    );
    const kind = what.startsWith("fault: ") ? "fault" : guilty?.test(what) ? "guilty" : "";
    return element("li", { className: kind }, text);
  };
  const shown = told.slice(-STORY_MAX).map(line);
  const earlier = told.slice(0, -STORY_MAX);
  const leftOut = facts.story_left_out
    ? [element("li", {}, `${count(facts.story_left_out)} early lines are left out`)]
    : [];
  if (earlier.length) {
    const more = element("button", { type: "button" }, `${count(earlier.length)} earlier lines`);
    more.onclick = () => more.parentElement.replaceWith(...leftOut, ...earlier.map(line));
    shown.unshift(element("li", { className: "more" }, more));
  }
  if (facts.failure) {
    const text = `${facts.failure.word}: ${facts.failure.what}`;
    shown.push(
      element(
        "li",
        { className: "end" },
        element(
          "button",
          { type: "button", onclick: () => goTo(facts.end) },
          element("time", {}, seconds(facts.end)),
          withShortNames(text),
        ),
      ),
    );
  }
  list.replaceChildren(...shown);
  list.scrollTop = list.scrollHeight;
}

const STORY_MAX = 40;

/** Replaces the timeline with the steps of one event. */
function tellEvent(event, show) {
  document.querySelector("#story h2").textContent = `Event ${event.name}`;
  const line = (step) => {
    const entry = step.op === null ? "" : ` (group ${step.group}, op ${step.op})`;
    const attributes = { type: "button", onclick: () => show(step) };
    return element("li", {}, element("button", attributes, element("time", {}, seconds(step.at)), step.what + entry));
  };
  document.querySelector("#story ol").replaceChildren(...event.steps.map(line));
}

/** What a step says, what led to it, and what its node is after it. */
async function tellStep(run, step, select) {
  const place = document.getElementById("step");
  const lane = run.step_lane[step];
  const text = await run.text(step);
  const lines = text.split("\n");
  const head = element("h2", {}, `${run.laneName(lane)} ${run.summary(step)}`);
  const isLast = run.facts.failure && step === run.lastStep();
  const when = element(
    "p",
    { className: "when" },
    `at ${seconds(run.step_at[step], 9)}`,
    isLast ? element("strong", {}, run.facts.failure.breaks ? "the step that broke it" : "the last step") : "",
  );
  const said = element("pre", {});
  lines
    .slice(0, LINES_MAX)
    .forEach((line) => said.append(element("span", { className: line.startsWith("-> ") ? "effect" : "input" }, `${line}\n`)));
  if (lines.length > LINES_MAX) said.append(`and ${count(lines.length - LINES_MAX)} more lines`);
  const title = element("h3", {}, "Input and effects");
  place.replaceChildren(head, when, ...stateOf(run, step), ...causesOf(run, step, select), title, said);
  place.dataset.step = step;
}

const LINES_MAX = 200;

function causesOf(run, step, select) {
  const senders = causes(run, step).map((cause) => run.sending_step[run.step_came[cause]]);
  if (!senders.length) return [];
  const items = senders.map((sender) => {
    const text = `${run.laneName(run.step_lane[sender])} ${run.summary(sender)}`;
    return element(
      "li",
      {},
      element(
        "button",
        { type: "button", onclick: () => select(sender) },
        element("time", {}, seconds(run.step_at[sender], 6)),
        text,
      ),
    );
  });
  return [element("h3", {}, "Caused by"), element("ol", { className: "causes" }, ...items)];
}

function stateOf(run, step) {
  const lane = run.step_lane[step];
  if (!run.facts.lanes[lane].node) return [];
  const name = run.laneName(lane);
  const process = run.processAt(lane, run.step_at[step]);
  if (process)
    return [
      element("h3", {}, `After it, ${name} ${{ down: "is down", recovering: "is recovering", halted: "has halted" }[process]}`),
    ];
  const rows = [];
  for (const { id } of run.facts.groups) {
    const [now, before] = run.replica(lane, id, step);
    if (now === null) continue;
    const changed = run.change_step[now] === step && before !== null;
    const cell = (column, show = String) => {
      const [is, was] = [show(run[column][now]), changed ? show(run[column][before]) : null];
      return was === null || was === is ? element("td", {}, is) : element("td", { className: "changed" }, `${was} → ${is}`);
    };
    const role = (what) => run.facts.bands[what];
    rows.push(
      element(
        "tr",
        {},
        element("th", {}, String(id)),
        cell("change_role", role),
        cell("change_view", viewName),
        cell("change_head"),
        cell("change_commit"),
        cell("change_applied"),
        cell("change_saved"),
      ),
    );
  }
  if (!rows.length) return [];
  const titles = ["group", "role", "view", "log", "committed", "applied", "snapshot"];
  const title = element("tr", {}, ...titles.map((title) => element("th", {}, title)));
  return [element("h3", {}, `After it, ${name} is`), element("table", {}, title, ...rows)];
}
