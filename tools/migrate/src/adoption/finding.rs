//! One result of the check before a migration.

use std::fmt;

/// Its `Display` is a row of the table that `check-migration` prints.
#[derive(Clone, Debug)]
pub struct Finding {
    pub topic: Topic,
    pub severity: Severity,
    /// One line. Unless all is fine, it can stand alone.
    pub text: String,
}

/// In the order of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    Version,
    Clients,
    Flags,
    Alarms,
    V2Keys,
    Folder,
    Space,
    Peers,
    Pause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    Fine,
    Warning,
    Obstacle,
}

impl Topic {
    pub fn fine(self, text: impl Into<String>) -> Finding {
        Finding { topic: self, severity: Severity::Fine, text: text.into() }
    }

    pub fn warning(self, text: impl Into<String>) -> Finding {
        Finding { topic: self, severity: Severity::Warning, text: text.into() }
    }

    pub fn obstacle(self, text: impl Into<String>) -> Finding {
        Finding { topic: self, severity: Severity::Obstacle, text: text.into() }
    }
}

impl Finding {
    /// The words for its severity and its topic.
    pub fn labels(&self) -> [&'static str; 2] {
        let severity = match self.severity {
            Severity::Fine => "ok",
            Severity::Warning => "warning",
            Severity::Obstacle => "obstacle",
        };
        let topic = match self.topic {
            Topic::Version => "version",
            Topic::Clients => "clients",
            Topic::Flags => "flags",
            Topic::Alarms => "alarms",
            Topic::V2Keys => "v2-keys",
            Topic::Folder => "folder",
            Topic::Space => "space",
            Topic::Peers => "peers",
            Topic::Pause => "pause",
        };
        [severity, topic]
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [severity, topic] = self.labels();
        write!(f, "{severity:<9} {topic:<8} {}", self.text)
    }
}
