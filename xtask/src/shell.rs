//! Runs programs, and finds files.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::{env, fs, io};

use crate::Result;

/// Returns the root of the repository.
pub(crate) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("xtask is inside the repository")
}

/// Returns a path in Cargo's target directory.
pub(crate) fn target(path: &str) -> PathBuf {
    root().join(env::var_os("CARGO_TARGET_DIR").unwrap_or("target".into())).join(path)
}

/// Returns a command that runs in the root of the repository. Spaces separate its words.
pub(crate) fn command(line: &str) -> Command {
    let mut words = line.split_whitespace();
    let mut command = program(words.next().expect("a command has a program"));
    command.args(words);
    command
}

/// Returns a command that runs a program in the root of the repository.
pub(crate) fn program(path: impl AsRef<Path>) -> Command {
    let mut command = Command::new(path.as_ref());
    command.current_dir(root()).env("PATH", search_path()).env("CARGO_TARGET_DIR", target(""));
    // Builds and checks then share their dependencies with the tests.
    command.env("CARGO_PROFILE_DEV_PANIC", "unwind");
    // Cargo sets these variables for xtask. Some build scripts watch them, and would run again.
    for (name, _) in env::vars_os() {
        if name.to_str().is_some_and(|it| it.starts_with("CARGO_PKG_") || it.starts_with("CARGO_MANIFEST_")) {
            command.env_remove(name);
        }
    }
    command
}

/// Returns `PATH` with the tools that `.ci/run` installs.
fn search_path() -> std::ffi::OsString {
    let path = env::var_os("PATH").unwrap_or_default();
    let last = [target("tools/bin"), "/usr/sbin".into()];
    env::join_paths(env::split_paths(&path).chain(last)).unwrap_or(path)
}

/// Returns the compiler's target for this machine.
pub(crate) fn host() -> Result<String> {
    Ok(command("rustc --print host-tuple").read()?.trim().into())
}

/// Returns whether a program is installed.
pub(crate) fn is_installed(program: &str) -> bool {
    let file = format!("{program}{}", env::consts::EXE_SUFFIX);
    env::split_paths(&search_path()).any(|directory| directory.join(&file).is_file())
}

/// Fails unless the programs are installed.
pub(crate) fn require(programs: &[&str]) -> Result {
    let missing: Vec<&str> = programs.iter().copied().filter(|program| !is_installed(program)).collect();
    if missing.is_empty() {
        return Ok(());
    }
    Err(format!("this step cannot run here without {}: try `.ci/run STEP`", missing.join(", ")).into())
}

/// Runs a command to its end. An exit status other than zero is an error.
pub(crate) trait Run {
    /// Prints the command, and runs it.
    fn run(&mut self) -> Result;

    /// Runs the command, and returns its standard output.
    fn read(&mut self) -> Result<String>;
}

impl Run for Command {
    fn run(&mut self) -> Result {
        eprintln!("$ {}", describe(self));
        let status = self.status().map_err(|error| format!("`{}`: {error}", describe(self)))?;
        if status.success() { Ok(()) } else { Err(format!("`{}`: {status}", describe(self)).into()) }
    }

    fn read(&mut self) -> Result<String> {
        let output = self.stderr(Stdio::inherit()).output();
        let output = output.map_err(|error| format!("`{}`: {error}", describe(self)))?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        if output.status.success() {
            Ok(text)
        } else {
            Err(format!("`{}`: {}\n{text}", describe(self), output.status).into())
        }
    }
}

fn describe(command: &Command) -> String {
    let words = [command.get_program()].into_iter().chain(command.get_args());
    words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ")
}

/// Runs a command with both of its outputs in a file. Returns whether it succeeded, and the output.
pub(crate) fn logged(command: &mut Command, log: &Path) -> Result<(bool, String)> {
    let file = fs::File::create(log)?;
    let status = command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file).status();
    let status = status.map_err(|error| format!("`{}`: {error}", describe(command)))?;
    Ok((status.success(), String::from_utf8_lossy_owned(fs::read(log)?)))
}

/// A process that is killed when this value is dropped.
pub(crate) struct Server(pub(crate) Child);

impl Drop for Server {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

/// Returns the Python of a virtual environment that has the packages of a requirements file.
pub(crate) fn python(name: &str, requirements: &str) -> Result<Command> {
    let (environment, wanted) = (target("venvs").join(name), read(requirements)?);
    let (python, installed) = (environment.join("bin/python"), environment.join("requirements.txt"));
    if !read(&installed).is_ok_and(|installed| installed == wanted) {
        command("python3 -m venv").arg(&environment).run()?;
        let install = ["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "-r", requirements];
        program(&python).args(install).run()?;
        fs::write(installed, wanted)?;
    }
    Ok(program(python))
}

/// Returns a directory with the packages of a `package.json`. They stay out of the repository.
pub(crate) fn npm(name: &str, packages: &str) -> Result<PathBuf> {
    let (directory, wanted) = (target(name), read(packages)?);
    if !read(directory.join("installed.json")).is_ok_and(|installed| installed == wanted) {
        fs::create_dir_all(&directory)?;
        fs::write(directory.join("package.json"), &wanted)?;
        command("npm install --silent --no-audit --no-fund").current_dir(&directory).run()?;
        fs::write(directory.join("installed.json"), wanted)?;
    }
    Ok(directory)
}

/// Reads a file. A relative path starts at the root of the repository.
pub(crate) fn read(path: impl AsRef<Path>) -> Result<String> {
    let path = root().join(path);
    Ok(fs::read_to_string(&path).map_err(|error| format!("{}: {error}", path.display()))?)
}

/// Returns the entries of a directory, sorted.
pub(crate) fn entries(directory: impl AsRef<Path>) -> Result<Vec<PathBuf>> {
    let directory = root().join(directory);
    let entries = fs::read_dir(&directory).map_err(|error| format!("{}: {error}", directory.display()))?;
    let mut paths = entries.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

/// Returns the files in a directory and in all directories below it, sorted.
pub(crate) fn files(directory: impl AsRef<Path>) -> Result<Vec<PathBuf>> {
    let mut all = Vec::new();
    for path in entries(directory)? {
        if path.is_dir() { all.extend(files(path)?) } else { all.push(path) }
    }
    Ok(all)
}

/// Returns whether a file has this extension.
pub(crate) fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|it| it == extension)
}

/// Creates an empty directory in the target directory, in place of an earlier one.
pub(crate) fn empty_directory(name: &str) -> Result<PathBuf> {
    let path = target(name);
    if path.exists() {
        fs::remove_dir_all(&path)?;
    }
    fs::create_dir_all(&path)?;
    Ok(path)
}

/// Fails with all problems, one on each line, if there are any.
pub(crate) fn report(problems: &[String]) -> Result {
    if problems.is_empty() { Ok(()) } else { Err(problems.join("\n").into()) }
}

/// Returns whether the arguments are `update`. Fails if they are something else.
pub(crate) fn is_update(args: &[&str]) -> Result<bool> {
    match args {
        [] => Ok(false),
        ["update"] => Ok(true),
        _ => Err("the only argument of this step is `update`".into()),
    }
}

/// Returns whether a character can be part of an identifier.
pub(crate) fn is_word(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

/// Returns the identifier at the start of a text, which may be empty.
pub(crate) fn first_word(text: &str) -> &str {
    &text[..text.find(|character| !is_word(character)).unwrap_or(text.len())]
}
