//! Compiles and launches `Client.java`, which uses the Java Kafka client and the same line protocol as `client.py`.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

/// A launcher for the compiled Java client.
#[derive(Clone, Debug)]
pub(crate) struct Java {
    classpath: String,
}

const SOURCE: &str = include_str!("Client.java");

impl Java {
    /// Compiles the client into `directory` against the jars in `jars`.
    ///
    /// # Errors
    /// Returns a message with a hint if the jars or `javac` are missing, or if compilation fails.
    pub(crate) fn find(jars: &Path, directory: &Path) -> Result<Self, String> {
        let hint = "copy kafka-clients and its dependencies there (`mvn dependency:copy-dependencies`)";
        let entries =
            fs::read_dir(jars).map_err(|error| format!("cannot read --java {}: {error}; {hint}", jars.display()))?;
        let jar = |name: &str| name.starts_with("kafka-clients") && name.ends_with(".jar");
        if !entries.flatten().any(|entry| jar(&entry.file_name().to_string_lossy())) {
            return Err(format!("--java {} contains no kafka-clients-*.jar; {hint}", jars.display()));
        }
        let source = directory.join("Client.java");
        let failed = |error: std::io::Error| format!("cannot write {}: {error}", source.display());
        fs::write(&source, SOURCE).map_err(failed)?;
        let libraries = format!("{}/*", jars.display());
        let mut command = Command::new("javac");
        command.args(["-cp", &libraries, "-d"]).arg(directory).arg(&source).stdin(Stdio::null());
        match command.output() {
            Ok(output) if output.status.success() => {}
            Ok(output) => {
                let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
                return Err(format!("cannot compile {}: {}", source.display(), stderr.trim()));
            }
            Err(error) => return Err(format!("cannot run javac: {error}; install JDK 25 or later")),
        }
        Ok(Self { classpath: format!("{}:{libraries}", directory.display()) })
    }

    /// Returns the command that starts a client process.
    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new("java");
        command.args(["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", &self.classpath, "Client"]);
        command
    }
}
