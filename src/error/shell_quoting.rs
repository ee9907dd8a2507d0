//! Shell quoting for the paths in commands that error messages suggest.

use std::path::Path;

/// Quotes `path` as a single word for any POSIX shell.
///
/// ```text
///  letters, digits, /._-+:@%            unchanged
///  other text, even line breaks         'in quotes'
///  control characters, invalid UTF-8    "$(printf '\033')", which is safe to print and paste
///  a leading dash                       ./-log, so that it is not an option
/// ```
///
/// On Windows this uses double quotes, which all shells there accept and no path can contain.
#[must_use]
pub fn quoted(path: &Path) -> String {
    let bytes = path.as_os_str().as_encoded_bytes();
    if cfg!(windows) {
        let is_plain = |b: &u8| b.is_ascii_alphanumeric() || b"\\/._-+:~".contains(b);
        let here = if bytes.starts_with(b"-") { r".\" } else { "" };
        let quote = if bytes.iter().all(is_plain) { "" } else { "\"" };
        return format!("{quote}{here}{}{quote}", path.display());
    }
    let here = if bytes.is_empty() || bytes.starts_with(b"-") { "./" } else { "" };
    let is_plain = |b: &u8| b.is_ascii_alphanumeric() || b"/._-+:@%".contains(b);
    if bytes.iter().all(is_plain) {
        return format!("{here}{}", path.display());
    }
    let mut word = format!("'{here}");
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '\'' => word.push_str(r"'\''"),
                c if c.is_control() && c != '\n' => {
                    by_number(&mut word, c.encode_utf8(&mut [0; 4]).as_bytes())
                }
                c => word.push(c),
            }
        }
        by_number(&mut word, chunk.invalid());
    }
    word.push('\'');
    word
}

/// Appends `bytes` as octal escapes, closing and reopening the surrounding single quotes.
fn by_number(word: &mut String, bytes: &[u8]) {
    for byte in bytes {
        word.push_str(&format!(r#"'"$(printf '\{byte:03o}')"'"#));
    }
}

#[cfg(all(test, unix))]
mod tests {
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt as _;
    use std::process::Command;

    use super::*;

    #[test]
    fn a_shell_takes_any_path_as_one_word() {
        let every_byte: Vec<u8> = (1..=255).collect();
        let names: [&[u8]; 14] = [
            b"/var/lib/node-1",
            b"a b",
            b"it's",
            b"'",
            b"\"$HOME\" `id` \\n !! *",
            b"; true #",
            b"~",
            b"-log",
            b"--undo",
            b"two\nlines\n",
            b"tab\tand\x1b[31mred\r",
            b"caf\xe9 \xff\xfe",
            "Grüße, 世界".as_bytes(),
            &every_byte,
        ];
        for name in names {
            let word = quoted(Path::new(OsStr::from_bytes(name)));
            let run = Command::new("sh").args(["-c", &format!("printf '%s|' {word}")]).output().unwrap();
            let dash = if name.starts_with(b"-") { &b"./"[..] } else { b"" };
            assert_eq!(run.stdout, [dash, name, b"|"].concat(), "{word}");
            let is_shown = |c: char| c == '\n' || !c.is_control();
            assert!(word.chars().all(is_shown), "{word:?}");
        }
        assert_eq!(quoted(Path::new("/var/lib/node-1")), "/var/lib/node-1");
        assert_eq!(quoted(Path::new("")), "./");
    }
}
