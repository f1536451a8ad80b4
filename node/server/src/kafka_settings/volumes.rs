//! Finds the files and volumes that a deployment has mounted for one of Kafka's images.
//!
//! Each image has its own default paths, which a compose file mounts without naming them in a setting.

use std::path::{Path, PathBuf};

use tidelog_service::{info, warn};

use super::values::KafkaSettings;
use crate::data_dir::is_formatted;
use crate::options::Options;

/// The `log.dir` of tidelog's own image, and of Confluent's.
const IMAGE_DEFAULT: &str = "/var/lib/kafka/data";

/// Mount points, each with the data directory in it. tidelog's image always has a volume at [`IMAGE_DEFAULT`], even if
/// the deployment mounts none there, so that one comes last.
const VOLUMES: [(&str, &str); 8] = [
    ("/bitnami/kafka/data", "/bitnami/kafka/data"),
    ("/bitnami/kafka", "/bitnami/kafka/data"),
    ("/bitnami", "/bitnami/kafka/data"),
    ("/tmp/kraft-combined-logs", "/tmp/kraft-combined-logs"),
    ("/tmp/kafka-logs", "/tmp/kafka-logs"),
    ("/kafka", "/kafka/kafka-logs"),
    ("/var/lib/kafka", "/var/lib/kafka/kafka-logs"),
    (IMAGE_DEFAULT, IMAGE_DEFAULT),
];

/// Where the images of Apache and Bitnami look for settings.
const CONFIG_FILES: [&str; 3] = [
    "/mnt/shared/config/server.properties",
    "/bitnami/kafka/config/server.properties",
    "/opt/bitnami/kafka/config/server.properties",
];

/// The mount points of this process that can keep data.
struct Mounts(Vec<PathBuf>);

impl Mounts {
    /// Without `/proc`, there seem to be none.
    fn read() -> Self {
        Self::parse(&String::from_utf8_lossy(&std::fs::read("/proc/self/mounts").unwrap_or_default()))
    }

    fn parse(table: &str) -> Self {
        let mount_point = |line: &str| match line.split(' ').collect::<Vec<_>>()[..] {
            [_, path, _, flags, ..] if path != "/" && flags.starts_with("rw") => {
                Some(path.replace("\\040", " ").into())
            }
            _ => None,
        };
        Self(table.lines().filter_map(mount_point).collect())
    }

    /// Returns the data directories in those of [`VOLUMES`] that are mounted.
    fn data_dirs(&self) -> impl Iterator<Item = &'static str> {
        VOLUMES.into_iter().filter(|(volume, _)| self.0.iter().any(|it| it == Path::new(volume))).map(|(_, data)| data)
    }

    fn contain(&self, directory: &Path) -> bool {
        self.0.iter().any(|mount| directory.starts_with(mount))
    }
}

impl KafkaSettings {
    /// Returns the properties file that is mounted where one of Kafka's images would read it.
    pub fn mounted_file() -> Option<&'static Path> {
        let file = CONFIG_FILES.into_iter().map(Path::new).find(|file| file.exists())?;
        info!("reading settings from {}", file.display());
        Some(file)
    }

    /// Drops the `log.dirs` of a mounted file if that is empty and the image's default has data. Release 0.2.0 ignored
    /// such a file.
    pub fn keep_existing_data(&mut self) {
        let is_empty = self.get("log.dirs").is_some_and(|directory| !is_formatted(Path::new(directory)));
        if is_empty && is_formatted(Path::new(IMAGE_DEFAULT)) {
            warn!("ignoring log.dirs of the mounted file, because {IMAGE_DEFAULT} has data");
            self.remove("log.dirs");
        }
    }

    /// Puts the data into the mounted volume, unless the settings name a directory or the default one has data.
    pub fn use_mounted_volume(&mut self) {
        let mounts = Mounts::read();
        let configured = self.get("log.dirs").or(self.get("log.dir").filter(|directory| *directory != IMAGE_DEFAULT));
        let default = self.get("log.dir").map_or_else(|| Options::default().data_dir, PathBuf::from);
        let in_use = match configured {
            Some(directory) => PathBuf::from(directory),
            None if is_formatted(&default) => default,
            None => {
                // A volume that has become read-only still has the data, so the broker must not start elsewhere.
                let is_image = self.get("log.dir") == Some(IMAGE_DEFAULT);
                let known = if is_image { &VOLUMES[..] } else { &[] };
                let mut candidates = mounts.data_dirs().chain(known.iter().map(|(_, data)| *data));
                let existing = candidates.find(|directory| is_formatted(Path::new(directory)));
                if let Some(directory) = existing.or(mounts.data_dirs().next()) {
                    self.set("log.dirs", directory);
                }
                return;
            }
        };
        let in_use = in_use.canonicalize().or_else(|_| std::path::absolute(&in_use)).unwrap_or(in_use);
        let is_misplaced = |volume: &&str| match configured {
            Some(_) => !mounts.contain(&in_use),
            None => in_use != Path::new(volume),
        };
        if let Some(volume) = mounts.data_dirs().next().filter(is_misplaced) {
            warn!(
                "the data directory {} is outside the volume for {volume}, so it can be lost with the container: move \
                 its contents there and set log.dirs={volume}",
                in_use.display()
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volume_of_another_image_takes_precedence_over_the_default_volume() {
        for (line, expected) in [
            ("", IMAGE_DEFAULT),
            ("/dev/sda /bitnami ext4 rw,relatime 0 0", "/bitnami/kafka/data"),
            ("/dev/sda /kafka ext4 rw 0 0", "/kafka/kafka-logs"),
            ("/dev/sda /kafka ext4 ro 0 0", IMAGE_DEFAULT),
            ("/dev/sda /bitnami/kafka/config ext4 rw 0 0", IMAGE_DEFAULT),
        ] {
            let mounts =
                Mounts::parse(&format!("overlay / overlay rw 0 0\n/dev/sda {IMAGE_DEFAULT} ext4 rw 0 0\n{line}"));
            assert_eq!(mounts.data_dirs().next(), Some(expected), "{line}");
            assert!(mounts.contain(Path::new(expected)) && !mounts.contain(Path::new("/tmp/kafka-logs")));
        }
    }
}
