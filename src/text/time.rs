//! Points in time: `2027-01-05T09:00:00+09:00`, `2027-01-05 09:00`, `2027-01-05`.
//!
//! Reading has two steps, because the zone can come from another flag: [`Time`] holds the text's
//! parts, and [`Time::resolve`] makes an instant of them. Instants are computed from civil times,
//! because `jiff::Timestamp` ends a day before `9999-12-31T23:59:59Z`, a usual way to say "never".

use std::str::FromStr;
use std::time::{Duration, SystemTime};

use jiff::SignedDuration;
use jiff::civil::{self, DateTime};
use jiff::fmt::temporal::{Pieces, PiecesOffset, TimeZoneAnnotationKind};
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};

use crate::printed::{UTC_NAMES, normalize};
use crate::{Error, bounded, given_zone, is_digits};

/// A date and a time of day, with the offset and the zone that were written beside them.
#[derive(Clone, Debug)]
pub struct Time {
    text: Box<str>,
    civil: DateTime,
    offset: Option<PiecesOffset>,
    zone: Option<TimeZone>,
}

impl Time {
    /// Returns true if the text has neither an offset nor a zone, so that a zone decides its
    /// meaning.
    pub fn is_civil(&self) -> bool {
        self.offset.is_none() && self.zone.is_none()
    }

    /// The instant that the time means in `zone`.
    ///
    /// # Errors
    /// There is neither an offset nor a zone, a clock change skips or repeats the time, or its offset and
    /// the zones disagree. `Z` names an instant and no local offset (RFC 9557), so it agrees with every zone.
    pub fn resolve(&self, zone: Option<&TimeZone>) -> Result<SystemTime, Error> {
        let mut zones = self.zone.iter().chain(zone);
        let offset = match self.offset {
            Some(offset) => offset.to_numeric_offset(),
            None => self.offset_in(zones.next().ok_or_else(|| self.lacks_zone())?)?,
        };
        if !matches!(self.offset, Some(PiecesOffset::Zulu)) {
            zones.try_for_each(|zone| self.check_offset(offset, zone))?;
        }
        let since = self.civil.duration_since(EPOCH) - SignedDuration::from_secs(offset.seconds().into());
        let instant = if since.is_negative() {
            SystemTime::UNIX_EPOCH.checked_sub(since.unsigned_abs())
        } else {
            SystemTime::UNIX_EPOCH.checked_add(since.unsigned_abs())
        };
        instant.ok_or_else(|| Error(format!("`{}` is outside the range of this system's clock", self.text)))
    }

    /// Like [`Time::resolve`], for the due time of an event.
    ///
    /// # Errors
    /// Also for an [empty date](is_empty_date), which would make the event due at once.
    pub fn resolve_due(&self, zone: Option<&TimeZone>) -> Result<SystemTime, Error> {
        let at = self.resolve(zone)?;
        if is_empty_date(at) {
            return Err(Error(format!(
                "`{}` looks like an empty date (1970-01-01 or earlier); give the real time, or a delay of 0s for now",
                self.text
            )));
        }
        Ok(at)
    }

    fn lacks_zone(&self) -> Error {
        Error(format!(
            "`{}` has no time zone; write {}Z for UTC, add an offset, or give a zone such as Europe/Berlin \
             (--zone, or the field `zone`)",
            self.text, self.civil
        ))
    }

    fn offset_in(&self, zone: &TimeZone) -> Result<Offset, Error> {
        let text = &self.text;
        let civil = self.civil;
        let name = name(zone);
        match zone.to_ambiguous_timestamp(civil).offset() {
            AmbiguousOffset::Unambiguous { offset } => Ok(offset),
            AmbiguousOffset::Gap { before, after } => Err(Error(format!(
                "`{text}` does not exist in {name}: the clocks skip it, going from {before} to {after}; choose a time before or after the change"
            ))),
            AmbiguousOffset::Fold { before, after } => Err(Error(format!(
                "`{text}` occurs twice in {name}, because the clocks go back; write {civil}{before} for the first or {civil}{after} for the second"
            ))),
        }
    }

    fn check_offset(&self, offset: Offset, zone: &TimeZone) -> Result<(), Error> {
        let actual = match zone.to_ambiguous_timestamp(self.civil).offset() {
            AmbiguousOffset::Fold { before, after } if offset == before || offset == after => offset,
            _ => self.offset_in(zone)?,
        };
        if actual == offset {
            return Ok(());
        }
        Err(Error(format!(
            "`{}` has the offset {offset}, but {} is at {actual} then; give only one of the two",
            self.text,
            name(zone)
        )))
    }
}

impl FromStr for Time {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let text = bounded(text)?;
        let refuse = |cause: &str| {
            Error(format!(
                "`{text}` is not a time ({cause}); write it as 2027-01-05 09:00Z or 2027-01-05T09:00:00+01:00"
            ))
        };
        if is_digits(text) {
            return Err(refuse("a bare number can be a date, seconds or milliseconds"));
        }
        if !text.as_bytes().windows(4).any(|year| year.iter().all(u8::is_ascii_digit)) {
            return Err(refuse("it needs a date with a year of four digits"));
        }
        let plain = normalize(text);
        // ISO 8601 has no `Z` after a date alone.
        let utc_date = plain.strip_suffix('Z').filter(|date| date.len() == "2027-01-05".len());
        let utc = UTC_NAMES.iter().find_map(|suffix| plain.strip_suffix(suffix)).or(utc_date);
        // `Etc/UTC` is a zone name, not a suffix.
        let utc = utc.filter(|rest| !rest.ends_with('/'));
        let iso = to_iso(utc.unwrap_or(&plain));
        let pieces = Pieces::parse(&iso).map_err(|_| refuse(invalid_part(&iso)))?;
        let offset = match (utc, pieces.to_numeric_offset()) {
            (None, _) => pieces.offset(),
            (Some(_), None | Some(Offset::UTC)) => Some(PiecesOffset::Zulu),
            (Some(_), Some(_)) => return Err(refuse("it has both an offset and UTC")),
        };
        let zone = match pieces.time_zone_annotation().map(|annotation| annotation.kind()) {
            None => None,
            Some(TimeZoneAnnotationKind::Named(name)) => Some(given_zone(name.as_str())?),
            Some(TimeZoneAnnotationKind::Offset(offset)) => Some(TimeZone::fixed(*offset)),
            Some(_) => return Err(refuse("its time zone is neither an IANA name nor an offset")),
        };
        let civil = pieces.date().to_datetime(pieces.time().unwrap_or(civil::Time::midnight()));
        Ok(Self { text: text.into(), civil, offset, zone })
    }
}

/// Returns true for a date that programs write for "none", such as Go's 0001-01-01, or the start of 1970 in any zone.
pub fn is_empty_date(at: SystemTime) -> bool {
    at < SystemTime::UNIX_EPOCH + Duration::from_hours(24)
}

/// Formats milliseconds since 1970 as `2027-01-05T09:00:00.000Z`; beyond the year 9999, as a
/// number.
pub fn format_time_ms(ms: i64) -> String {
    let civil = EPOCH.checked_add(SignedDuration::from_millis(ms));
    civil.map_or_else(|_| format!("{ms} ms"), |civil| format!("{civil:.3}Z"))
}

/// Formats an instant as `2027-01-05T09:00:00Z`, within the years -9999 to 9999.
pub fn format_time_seconds(at: SystemTime) -> String {
    let civil = match at.duration_since(SystemTime::UNIX_EPOCH) {
        Ok(since) => EPOCH.saturating_add(since),
        Err(before) => EPOCH.saturating_sub(before.duration()),
    };
    format!("{civil:.0}Z")
}

/// Rewrites the loose parts of a time for jiff: blanks before the offset, a one-digit hour, a zone
/// name without brackets, and a fraction finer than nanoseconds.
fn to_iso(text: &str) -> String {
    let mut iso = String::new();
    for (place, word) in text.split_whitespace().enumerate() {
        match place {
            1 if word.find(':') == Some(1) => iso.push_str(&format!("T0{word}")),
            1 if word.starts_with(|c: char| c.is_ascii_digit()) => iso.push_str(&format!("T{word}")),
            1.. if word.starts_with(char::is_alphabetic) && word.contains('/') => {
                iso.push_str(&format!("[{word}]"));
            }
            // The blank stays, so that jiff refuses `09:00 30` and does not read `09:0030`.
            2.. if word.starts_with(|c: char| c.is_ascii_digit()) => iso.push_str(&format!(" {word}")),
            _ => iso.push_str(word),
        }
    }
    if let Some(dot) = iso.find('.') {
        let digits = iso[dot + 1..].bytes().take_while(u8::is_ascii_digit).count();
        iso.replace_range(dot + 1 + digits.min(9)..dot + 1 + digits, "");
    }
    iso
}

/// Names the part of `iso` that jiff has refused. Its own messages are long, and quote the rewritten text.
fn invalid_part(iso: &str) -> &'static str {
    let (date, rest) = iso.split_once(['T', 't']).unwrap_or((iso, ""));
    let clock_end = rest.find(|c: char| !matches!(c, '0'..='9' | ':' | '.' | ',')).unwrap_or(rest.len());
    if date.get(.."2027-01-05".len()).unwrap_or(date).parse::<civil::Date>().is_err() {
        "it does not start with a valid year, month and day"
    } else if format!("T{}", &rest[..clock_end]).parse::<civil::Time>().is_err() {
        "no valid time of day follows the date"
    } else {
        "only an offset or an IANA zone may follow the time"
    }
}

fn name(zone: &TimeZone) -> &str {
    zone.iana_name().unwrap_or("the zone")
}

const EPOCH: DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);
