//! One password arrives in several forms: a file adds a byte order mark or a blank line, and keyboards compose `ü` of one
//! code point or of two. New passwords are hashed in the canonical form. Release 0.8 hashed them as they came, so a check
//! tries that too.

use unicode_normalization::UnicodeNormalization as _;
use zeroize::Zeroizing;

/// In NFC, without a byte order mark before it or blank lines after it. Spaces at the end of its own last line count.
pub(crate) fn canonical(password: &str) -> Zeroizing<String> {
    let text = password.trim_start_matches('\u{feff}');
    let visible = text.trim_end().len();
    let end = text[visible..].find(['\r', '\n']).map_or(text.len(), |line_end| visible + line_end);
    collect(password, text[..end].nfc())
}

/// The forms of which a stored hash may be. Their number depends on the password alone, and is one for plain ASCII.
pub(crate) fn candidates(password: &str) -> Vec<Zeroizing<String>> {
    let canonical = canonical(password);
    let decomposed = collect(password, canonical.nfd());
    let mut forms = vec![canonical];
    for form in [Zeroizing::new(password.to_owned()), decomposed] {
        if !forms.contains(&form) {
            forms.push(form);
        }
    }
    forms
}

/// A string that grows leaves copies behind. Normalization makes UTF-8 at most three times as long.
fn collect(password: &str, form: impl Iterator<Item = char>) -> Zeroizing<String> {
    let mut text = Zeroizing::new(String::with_capacity(3 * password.len()));
    text.extend(form);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_forms_of_a_password_have_one_canonical_form() {
        for form in ["grün ", "gru\u{308}n ", "\u{feff}grün \n", "grün \r\n\r\n", "grün \n \t\n"] {
            assert_eq!(*canonical(form), "grün ", "{form:?}");
        }
    }

    #[test]
    fn plain_ascii_is_hashed_once() {
        assert_eq!(candidates("correct horse").len(), 1);
        assert_eq!(candidates("\u{feff}grün").len(), 3);
    }
}
