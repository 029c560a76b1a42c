//! Dates as people type them. The year comes first, because `01/02/2027` has two meanings.

use chrono::{DateTime, NaiveDate, NaiveTime};
use dfs_types::input::is_bare_number;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Date {
    /// At least 1, because in requests 0 stands for no time at all.
    pub unix_ms: u64,
    /// Otherwise it was read as UTC.
    pub has_zone: bool,
}

impl Date {
    /// `2026-12-26`, with or without a time of day and a zone. None: the text does not begin like a date.
    pub fn parse(text: &str) -> Result<Option<Self>, String> {
        let text =
            text.split_whitespace().collect::<Vec<_>>().join(" ").to_ascii_uppercase().replace('/', "-");
        if !text.get(..4).is_some_and(is_bare_number) || text.get(4..5) != Some("-") {
            return Ok(None);
        }
        let how = "write a date as 2026-12-26, 2026-12-26 14:30 UTC or 2026-12-26T14:30:00+01:00";
        let (day, rest) = NaiveDate::parse_and_remainder(&text, "%Y-%m-%d").map_err(|_| how)?;
        let clock = rest.strip_prefix(['T', ' ']).unwrap_or_default();
        let forms = ["%I:%M:%S %p", "%I:%M %p", "%H:%M:%S%.f", "%H:%M"];
        let timed = forms.iter().find_map(|form| NaiveTime::parse_and_remainder(clock, form).ok());
        // In 2026-12-26-14:30 the end is no offset.
        let untimed = (!rest.starts_with('-')).then_some((NaiveTime::MIN, rest));
        let (time, zone) = timed.or(untimed).ok_or(how)?;
        let offset_ms = offset_ms(zone.trim()).ok_or_else(|| format!("{how}; a zone is UTC or an offset"))?;
        let unix_ms = day.and_time(time).and_utc().timestamp_millis() - offset_ms;
        Ok(Some(Self { unix_ms: u64::try_from(unix_ms).unwrap_or(0).max(1), has_zone: !zone.is_empty() }))
    }
}

/// `Z`, `UTC`, `+01:00`, `GMT+1`, and `+0100 CET` as Go programs print it. A name such as IST alone stands for several zones.
fn offset_ms(zone: &str) -> Option<i64> {
    let zone = ["UTC", "GMT", "Z"].iter().find_map(|name| zone.strip_prefix(name)).unwrap_or(zone).trim();
    if zone.is_empty() {
        return Some(0);
    }
    let is_name = |name: &str| name.len() > 2 && name.chars().all(char::is_alphabetic);
    let offset = zone.split_once(' ').filter(|(_, name)| is_name(name)).map_or(zone, |(offset, _)| offset);
    let (sign, digits) = offset.split_at(offset.find(|c: char| c.is_ascii_digit())?);
    let padding = if digits.find(':').unwrap_or(digits.len()) == 1 { "0" } else { "" };
    let epoch = DateTime::parse_from_str(&format!("1970-01-01 00:00 {sign}{padding}{digits}"), "%F %R %#z");
    Some(-epoch.ok()?.timestamp_millis())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zone_is_utc_or_an_offset() {
        let read = |text: &str| {
            let date = Date::parse(text).expect(text).expect(text);
            (crate::format::time(date.unix_ms), date.has_zone)
        };
        for time in [
            "17:40 UTC",
            "17:40utc",
            " 17:40:00 GMT",
            "17:40 Z",
            "18:40 UTC+1",
            "23:10 GMT+5:30",
            "18:40+01",
            "12:40:00 -0500 EST",
            "5:40 pm UTC",
        ] {
            assert_eq!(read(&format!("2026-12-31 {time}")), ("2026-12-31T17:40:00Z".into(), true), "{time}");
        }
        assert_eq!(read("2026/12/31 17:40"), ("2026-12-31T17:40:00Z".into(), false));
        assert_eq!(read("2027-3-1 UTC"), ("2027-03-01T00:00:00Z".into(), true));
        for end in [" 17:40 IST", " 17", "-17:40", " 17:40:99", " 17:40 +25", " 5:40 +01 pm", " é"] {
            assert!(Date::parse(&format!("2026-12-31{end}")).is_err(), "{end}");
        }
    }
}
