//! `chronon-sim replay --recording`: replays the files of `chronon serve --record`.

use std::fs::{File, OpenOptions};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use chronon_broker::recording::{EXTENSION, Ending};
use chronon_core::collections::sorted::{Order as _, SortedSet};
use chronon_core::kernel::ChrApplication;
use chronon_text::ZoneTable;
use serde_json::{Value, json};

use super::print;
use crate::recording::{End, Event, FileReport, Recording, RecordingFile, Report, page, replay};
use crate::run::ALL_HELD;
use crate::search::swarm::record;
use crate::time::WorldTime;
use crate::units::{plural, quoted};

/// The program that replays.
pub(super) struct Replayer<'a, A> {
    pub(super) application: A,
    pub(super) is_custom: bool,
    /// The text of `--version`.
    pub(super) version: &'a str,
}

/// Replays the recording in `paths`, and returns the exit status.
pub(super) fn run<A: ChrApplication>(
    replayer: &Replayer<'_, A>,
    paths: &[PathBuf],
    trace: bool,
    html: Option<&Path>,
    json: bool,
) -> Result<u8, String> {
    let recording = Recording::find(paths)?;
    recording.files.iter().try_for_each(|file| check_application(file, replayer.is_custom))?;
    let unwritable = |path: &Path, error: io::Error| format!("--html {}: {error}", path.display());
    // Open the file first, so that a bad path fails before the replay.
    let page_file = html.map(|path| create_page(path, &recording).map_err(|error| unwritable(path, error)));
    let page_file = page_file.transpose()?;
    let mut out = BufWriter::new(io::stdout().lock());
    let report = replay(&recording, &replayer.application, &mut |event| {
        if trace {
            print_step(&mut out, event, json);
        }
    });
    print::exit_on_error(out.flush());
    drop(out);
    if let Some((path, mut file)) = html.zip(page_file) {
        let page = page(&recording, &replayer.application, &report, &command(paths));
        file.write_all(page.as_bytes()).map_err(|error| unwritable(path, error))?;
    }
    let warnings = warnings(&recording, &report, replayer.version);
    if json {
        println!("{}", to_json(&recording, &report, &warnings));
    } else {
        warnings.iter().for_each(|warning| eprintln!("{}: warning: {warning}", record::program()));
        print_report(&recording, &report);
        html.into_iter().for_each(|path| println!("  HTML report: {}", path.display()));
    }
    Ok(report.exit_code())
}

fn check_application(file: &RecordingFile, is_custom: bool) -> Result<(), String> {
    let remedy = match &file.origin.custom_program {
        Some(program) if !is_custom => format!("`{program}` recorded it; use that application's simulator"),
        None if is_custom => "`chronon serve` recorded it; use chronon-sim".to_owned(),
        _ => return Ok(()),
    };
    Err(format!("{}: {remedy}", file.path.display()))
}

/// Creates the page's file, which is private because it shows the start of payloads.
fn create_page(path: &Path, recording: &Recording) -> io::Result<File> {
    let place = path.canonicalize().ok();
    let is_input = |file: &RecordingFile| place.is_some() && file.path.canonicalize().ok() == place;
    if path.extension().is_some_and(|extension| extension == EXTENSION)
        || recording.files.iter().any(is_input)
    {
        return Err(io::Error::other("this is the name of a recording; choose another file"));
    }
    OpenOptions::new().create(true).write(true).truncate(true).mode(0o600).open(path)
}

fn command(paths: &[PathBuf]) -> String {
    let options = paths.iter().map(|path| format!(" --recording {}", quoted(&path.to_string_lossy())));
    format!("{} replay{}", record::program(), options.collect::<String>())
}

/// Lists the empty files, and the differences from the recording process that can change effects.
fn warnings(recording: &Recording, report: &Report, version: &str) -> SortedSet<String> {
    let own_build = version.lines().next().unwrap_or_default();
    let builds = recording.files.iter().map(|file| &file.origin.build).filter(|build| *build != own_build);
    let builds = builds.map(|build| {
        format!(
            "build {build} made the recording, and this is build {own_build}; effects differ if the code does"
        )
    });
    let own_table = ZoneTable::current().to_string();
    let release = |table: &str| table.split(' ').next().unwrap_or_default().to_owned();
    let tables = report.files.iter().filter_map(|file| file.zone_table.as_deref().map(release));
    let tables = tables.filter(|table| *table != release(&own_table)).map(|table| {
        format!("the recording used time zone table {table}, and this replay uses {own_table}; set TZDIR if schedules differ")
    });
    let empty = recording.empty.iter().map(|path| format!("{} ends before its first record", path.display()));
    builds.chain(tables).chain(empty).collect()
}

fn print_step(out: &mut impl Write, event: &Event<'_>, json: bool) {
    let Event { file, at, number, step, .. } = event;
    let origin = &file.origin;
    let input = step.input_text();
    let effects = step.effect_texts();
    if json {
        let step = json!({
            "type": "step",
            "at_ns": at,
            "machine": origin.machine.name(),
            "node": origin.node.get(),
            "start": origin.start,
            "step": number,
            "input": input,
            "effects": effects,
        });
        return print::line(out, format_args!("{step}"));
    }
    let at = WorldTime::from_nanos(*at);
    let name = file.machine_name();
    let start = origin.start;
    let effects: String = effects.iter().map(|effect| format!(" -> {effect}")).collect();
    print::line(out, format_args!("{at} {name} start {start} step {number}: {input}{effects}"));
}

fn print_report(recording: &Recording, report: &Report) {
    let nodes: SortedSet<_> = recording.files.iter().map(|file| file.origin.node).collect();
    let end = WorldTime::from_nanos(report.end_ns);
    print::verdicts(&format!(
        "{} recording: {}, {} in {:.1} s: {}",
        if report.exit_code() == ALL_HELD { "held" } else { "FAILED" },
        plural(nodes.len(), "node"),
        plural(report.steps(), "step"),
        end.as_secs_f64(),
        report.verdict(),
    ));
    let mut files = Vec::from_iter(recording.files.iter().zip(&report.files));
    files.order_by_key(|(file, _)| file.origin.node);
    for (file, FileReport { matched, digest, end, .. }) in files {
        let path = file.path.display();
        let steps = plural(matched, "step");
        let end = describe(end).1;
        println!("  {path}: {steps} matched, digest {digest:016x}; {end}");
    }
    let Some(failure) = &report.failure else { return };
    println!("  {end}: {}: {}", recording.files[failure.index].path.display(), failure.sentence());
    println!("    input: {}", failure.step.input_text());
    let effects = failure.step.effect_texts();
    effects.iter().take(EFFECTS_SHOWN).for_each(|effect| println!("    -> {effect}"));
    if effects.len() > EFFECTS_SHOWN {
        println!("    and {}; --trace prints all", plural(effects.len() - EFFECTS_SHOWN, "more effect"));
    }
}

fn to_json(recording: &Recording, report: &Report, warnings: &SortedSet<String>) -> Value {
    let files = recording.files.iter().zip(&report.files).map(|(RecordingFile { path, origin }, file)| {
        let groups = file.groups.iter().map(|(status, _)| {
            let digest = status.applied_digest.to_string();
            json!({ "group": status.group.get(), "applied": status.applied.get(), "digest": digest })
        });
        let (end, end_text) = describe(&file.end);
        json!({
            "file": path.to_string_lossy(),
            "machine": origin.machine.name(),
            "node": origin.node.get(),
            "start": origin.start,
            "build": origin.build,
            "matched": file.matched,
            "digest": format!("{:016x}", file.digest),
            "end": end,
            "end_text": end_text,
            "groups": groups.collect::<Vec<_>>(),
        })
    });
    let failure = report.failure.as_ref().map(|failure| {
        json!({
            "kind": failure.word(),
            "file": recording.files[failure.index].path.to_string_lossy(),
            "step": failure.number,
            "what": failure.sentence(),
            "input": failure.step.input_text(),
            "effects": failure.step.effect_texts(),
        })
    });
    json!({
        "type": "recording",
        "exit": report.exit_code(),
        "verdict": report.verdict(),
        "steps": report.steps(),
        "length_ns": report.end_ns,
        "files": files.collect::<Vec<_>>(),
        "failure": failure,
        "warnings": warnings.iter().collect::<Vec<_>>(),
    })
}

/// Returns the word and the sentence for the end of a file.
fn describe(end: &End) -> (&'static str, String) {
    let stopped = |word, reason: &str| (word, format!("recording stopped {reason}"));
    match end {
        End::NotReached => ("not_reached", "not replayed to its end".to_owned()),
        End::Recorded(Ending::Shutdown) => ("shutdown", "shut down".to_owned()),
        End::Recorded(Ending::SizeLimit) => stopped("size_limit", "at its size limit"),
        End::Recorded(Ending::Backlog) => stopped("slow_disk", "because its disk was too slow"),
        End::Recorded(Ending::WriteFailed) => stopped("write_failed", "at a write error"),
        End::Recorded(Ending::InputTooLong) => stopped("input_too_long", "at an input that was too long"),
        End::Cut { torn_bytes: 0 } => ("cut", "no shutdown recorded".to_owned()),
        End::Cut { torn_bytes } => {
            ("cut", format!("no shutdown recorded, and a torn tail of {}", plural(torn_bytes, "byte")))
        }
        End::Unreadable(reason) => ("unreadable", format!("unreadable from there on: {reason}")),
    }
}

/// The number of effects that are printed for a failing step.
const EFFECTS_SHOWN: usize = 8;
