//! Formats and parses times and durations.

use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use jiff::{Span, SpanRelativeTo, Timestamp};

/// Formats seconds since 1970 as a date and time in UTC.
pub(crate) fn utc(seconds: u64) -> String {
    match i64::try_from(seconds).ok().and_then(|seconds| Timestamp::from_second(seconds).ok()) {
        Some(time) => time.strftime("%Y-%m-%d %H:%M:%S UTC").to_string(),
        None => format!("@{seconds}"),
    }
}

/// Parses a time into seconds since 1970, rounding down. A time without an offset is in UTC.
pub(crate) fn parse(text: &str) -> Result<u64, String> {
    let seconds =
        instant(text.trim(), Timestamp::now()).and_then(|time| u32::try_from(time.as_second()).ok());
    seconds.map(u64::from).ok_or_else(|| {
        "give a time in UTC (\"2026-12-21 03:00:00\"), with an offset (2026-12-21T04:00:00+01:00), in seconds \
         since 1970 (@1797822000), or relative to now (\"10 minutes ago\")"
            .to_owned()
    })
}

fn instant(text: &str, now: Timestamp) -> Option<Timestamp> {
    if let Some(seconds) = text.strip_prefix('@') {
        return Timestamp::from_duration(format!("{seconds}s").parse().ok()?).ok();
    }
    if text.ends_with(" ago") {
        return Some(now.to_zoned(TimeZone::UTC).checked_add(text.parse::<Span>().ok()?).ok()?.timestamp());
    }
    // Git, Go and PostgreSQL put a space before the offset; Go adds the zone's name.
    let joined = match text.split_whitespace().collect::<Vec<_>>().as_slice() {
        [date, time, offset] | [date, time, offset, _] if offset.starts_with(['+', '-']) => {
            format!("{date} {time}{offset}")
        }
        _ => text.to_owned(),
    };
    let with_offset = joined.parse().ok().or_else(|| Some(jiff::fmt::rfc2822::parse(text).ok()?.timestamp()));
    with_offset.or_else(|| {
        // `DateTime` would silently ignore the name of a zone.
        let plain = text.trim_end_matches("UTC").trim_end_matches('Z').trim_end();
        let civil = plain.parse::<DateTime>().ok().filter(|_| !text.contains('['));
        let civil = civil.or_else(|| DateTime::strptime("%a %b %e %H:%M:%S UTC %Y", text).ok())?;
        TimeZone::UTC.to_timestamp(civil).ok()
    })
}

/// Parses a duration such as `90s`, `10m` or `2 days` into seconds. A bare number is in seconds.
pub(crate) fn parse_duration(text: &str) -> Result<u64, String> {
    let of_span = || {
        let duration = text.parse::<Span>().ok()?.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
        u64::try_from(duration.as_secs()).ok()
    };
    text.parse().ok().or_else(of_span).ok_or_else(|| "give a duration such as 90s, 10m, 2h or 1d".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_follow_the_calendar() {
        for (seconds, expected) in [
            (0, "1970-01-01 00:00:00 UTC"),
            (951_782_399, "2000-02-28 23:59:59 UTC"),
            (951_782_400, "2000-02-29 00:00:00 UTC"),
            (4_107_542_400, "2100-03-01 00:00:00 UTC"),
        ] {
            assert_eq!(utc(seconds), expected);
            assert_eq!(parse(expected), Ok(seconds));
        }
    }

    #[test]
    fn pasted_times_are_understood() {
        for text in [
            "2026-12-26 01:55:15",
            " 2026-12-26 01:55:15 UTC ",
            "2026-12-26T01:55:15Z",
            "2026-12-26t01:55:15z",
            "2026-12-26T01:55:15+00:00",
            "2026-12-26T02:55:15+01:00",
            "2026-12-26T02:55:15+0100",
            "2026-12-26T02:55:15,999999999+01:00",
            "2026-12-26 01:55:15.75",
            "2026-12-25 20:55:15-05",
            "2026-12-26 02:55:15 +0100",
            "2026-12-26 02:55:15.5 +0100 CET",
            "Sat, 26 Dec 2026 02:55:15 +0100",
            "Sat Dec 26 01:55:15 UTC 2026",
            "@1798250115",
            "@1798250115.9",
        ] {
            assert_eq!(parse(text), Ok(1_798_250_115), "{text}");
        }
        assert_eq!(parse("2024-12-31 23:59"), Ok(1_735_689_540));
        assert_eq!(parse("2024-12-31"), Ok(1_735_603_200));
        let now = Timestamp::from_second(1_000_000).unwrap();
        for (text, ago) in [("10 minutes ago", 600), ("1h 30m ago", 5400), ("2 days ago", 172_800)] {
            assert_eq!(instant(text, now).unwrap().as_second(), 1_000_000 - ago, "{text}");
        }
    }

    #[test]
    fn ambiguous_and_impossible_times_are_refused() {
        for wrong in [
            "",
            "yesterday",
            "10 minutes",
            "2024-02-30",
            "2024-12-31 24:00",
            "1969-12-31",
            "2024-12-31 23:59:59 CET",
            "2024-12-31T23:59:59[Europe/Paris]",
            "@-5",
            "99999999999999999999-1-1",
        ] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn durations_have_units() {
        assert_eq!(["90", "10m", "2 days"].map(parse_duration), [Ok(90), Ok(600), Ok(172_800)]);
        assert!(parse_duration("soon").is_err() && parse_duration("5m ago").is_err());
    }
}
