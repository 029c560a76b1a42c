//! When something ends: after a duration, or at a date.

use dfs_types::input::parse_duration_ms;
use dfs_types::{Clock as _, SystemClock};
use tool_kit::date::Date;

use crate::format;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Expiry {
    After { ms: u64 },
    At { unix_ms: u64 },
    Never,
}

impl Expiry {
    pub const NOW: Self = Self::After { ms: 0 };

    /// `30d`, `2027-03-01`. A date without a time of day means its start.
    pub fn parse(text: &str) -> Result<Self, String> {
        match Date::parse(text)? {
            Some(Date { unix_ms, .. }) if unix_ms > SystemClock::new().unix_millis() => {
                Ok(Self::At { unix_ms })
            }
            Some(date) => {
                Err(format!("{} has passed: name a time in the future", format::time(date.unix_ms)))
            }
            None => parse_duration_ms(text)
                .map(|ms| Self::After { ms })
                .map_err(|why| format!("{why}; or a date as YYYY-MM-DD")),
        }
    }

    pub fn parse_or_never(text: &str) -> Result<Self, String> {
        if text.trim().eq_ignore_ascii_case("never") { Ok(Self::Never) } else { Self::parse(text) }
    }

    /// From now on, as requests have it. There 0 means no end, so a date that has passed meanwhile gives 1.
    pub fn lifetime_ms(self) -> u64 {
        match self {
            Self::After { ms } => ms,
            Self::At { unix_ms } => unix_ms.saturating_sub(SystemClock::new().unix_millis()).max(1),
            Self::Never => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_date_that_has_passed_never_means_no_end() {
        assert_eq!(Expiry::parse("2100-01-01"), Ok(Expiry::At { unix_ms: 4_102_444_800_000 }));
        assert!(Expiry::parse("2020-01-01").unwrap_err().contains("has passed"));
        assert_eq!(Expiry::At { unix_ms: 5 }.lifetime_ms(), 1);
        assert!(Expiry::parse("never").is_err());
    }
}
