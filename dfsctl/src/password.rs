//! Passwords come from the terminal, where they are not shown, or from a file. They are never on a command line, because
//! other users of the machine could read it there.

use std::fs::{File, OpenOptions};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::path::Path;

use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};
use zeroize::Zeroizing;

use crate::{CliError, blocking, text_file};

/// No password is longer.
const MAX_BYTES: u64 = 4096;

/// The terminal without echo. It is set back when this is dropped, also if Ctrl-C ends the command.
struct Hidden {
    terminal: File,
    before: Termios,
}

impl Hidden {
    fn new(terminal: File) -> std::io::Result<Self> {
        let before = tcgetattr(&terminal)?;
        let mut hidden = before.clone();
        hidden.local_modes.remove(LocalModes::ECHO);
        hidden.local_modes.insert(LocalModes::ECHONL);
        tcsetattr(&terminal, OptionalActions::Flush, &hidden)?;
        Ok(Self { terminal, before })
    }
}

impl Drop for Hidden {
    fn drop(&mut self) {
        // Nothing else can be done if it fails.
        let _ = tcsetattr(&self.terminal, OptionalActions::Now, &self.before);
    }
}

/// `instead` says how to answer the question without a terminal.
fn terminal(prompt: &str, instead: impl Into<String>) -> Result<File, CliError> {
    OpenOptions::new().read(true).write(true).open("/dev/tty").map_err(|_| {
        CliError::usage(format!("there is no terminal to ask for this: {prompt}")).with_hint(instead)
    })
}

async fn line(terminal: &File) -> Result<Zeroizing<String>, CliError> {
    let failed = |error| CliError::io("reading from the terminal", error);
    let terminal = terminal.try_clone().map_err(failed)?;
    blocking(move || {
        let mut line = Zeroizing::new(String::new());
        BufReader::new(terminal.take(MAX_BYTES)).read_line(&mut line).map(|_| line)
    })
    .await?
    .map(|line| Zeroizing::new(line.trim_end_matches(['\n', '\r']).to_owned()))
    .map_err(failed)
}

/// Asks for something that may be seen.
pub(crate) async fn ask(prompt: &str, instead: &str) -> Result<String, CliError> {
    let mut terminal = terminal(prompt, instead)?;
    write!(terminal, "{prompt}: ").map_err(|error| CliError::io("writing to the terminal", error))?;
    Ok(line(&terminal).await?.trim().to_owned())
}

/// The password in `file` (`-`: standard input), or what somebody types. `option` is the one that names the file.
pub(crate) async fn read(
    file: Option<&Path>,
    option: &str,
    prompt: &str,
) -> Result<Zeroizing<String>, CliError> {
    if let Some(file) = file {
        return from_file(file).await;
    }
    let instead = format!("name a file with it, or `-` for standard input: {option} FILE");
    ask_hidden(terminal(prompt, instead)?, prompt).await
}

/// Hides what is typed, and then asks. What was typed before the question is forgotten, because it is no answer.
async fn ask_hidden(terminal: File, prompt: &str) -> Result<Zeroizing<String>, CliError> {
    let mut hidden = Hidden::new(terminal).map_err(|error| CliError::io("hiding what you type", error))?;
    write!(hidden.terminal, "{prompt}: ").map_err(|error| CliError::io("writing to the terminal", error))?;
    line(&hidden.terminal).await
}

/// The same for a new password, which must be typed twice.
pub(crate) async fn read_new(file: Option<&Path>, prompt: &str) -> Result<Zeroizing<String>, CliError> {
    let option = "--password-file";
    let first = read(file, option, prompt).await?;
    if let Some(file) = file {
        text_file::must_not_be_blank(&first, file, "the new password")?;
    }
    if file.is_none() && *read(None, option, "the same password again").await? != *first {
        return Err(CliError::usage("you typed two different passwords: nothing was changed"));
    }
    Ok(first)
}

/// Without the line end behind it.
async fn from_file(file: &Path) -> Result<Zeroizing<String>, CliError> {
    let path = file.to_owned();
    let text = blocking(move || {
        let mut bytes = Zeroizing::new(Vec::with_capacity(MAX_BYTES as usize));
        match path.as_os_str() == "-" {
            true => std::io::stdin().take(MAX_BYTES).read_to_end(&mut bytes)?,
            false => File::open(&path)?.take(MAX_BYTES).read_to_end(&mut bytes)?,
        };
        // A byte order mark of UTF-8 stays: the servers ignore it, except in passwords that release 0.8 stored with it.
        std::str::from_utf8(&bytes)
            .map_or_else(|_| text_file::decode(&bytes), |text| Ok(text.to_owned().into()))
    })
    .await?
    .map_err(|error| CliError::io(format_args!("reading {}", file.display()), error))?;
    let password = text.strip_suffix('\n').map_or(text.as_str(), |text| text.trim_end_matches('\r'));
    if password.is_empty() {
        return Err(CliError::usage(format!("{} is empty", file.display())));
    }
    Ok(Zeroizing::new(password.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt};

    #[tokio::test]
    async fn a_file_holds_the_password_and_a_line_end() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("password");
        for (text, password) in [("a b c", "a b c"), ("a b \n", "a b "), ("ab\r\n", "ab"), ("a\nb\n", "a\nb")]
        {
            std::fs::write(&path, text).unwrap();
            assert_eq!(*read(Some(&path), "", "").await.unwrap(), password);
        }
        std::fs::write(&path, "\n").unwrap();
        assert!(read(Some(&path), "", "").await.is_err());
        assert!(read(Some(&dir.path().join("absent")), "", "").await.is_err());
    }

    /// The question came before the typing was hidden. If somebody answered at once, the password was on the screen, or it
    /// was forgotten and dfsctl waited for another one.
    #[tokio::test]
    async fn a_password_is_hidden_as_soon_as_it_is_asked_for() {
        let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY;
        let screen = openpt(flags).unwrap();
        unlockpt(&screen).unwrap();
        let terminal = File::from(ioctl_tiocgptpeer(&screen, flags).unwrap());
        let (mut screen, seen) = (File::from(screen), terminal.try_clone().unwrap());
        let person = std::thread::spawn(move || {
            // The question is longer than a terminal can hold. So when its first letter is here, it is still being written.
            screen.read_exact(&mut [0]).unwrap();
            assert!(!tcgetattr(&seen).unwrap().local_modes.contains(LocalModes::ECHO), "it would be shown");
            drop(seen);
            screen.write_all(b"secret\n").unwrap();
            // Reads the rest, until the terminal is closed, which is an error.
            let _ = std::io::copy(&mut screen, &mut std::io::sink());
        });
        let password = ask_hidden(terminal, &"?".repeat(1 << 20)).await;
        person.join().unwrap();
        assert_eq!(*password.unwrap(), "secret");
    }
}
