//! The SQL that prints kine's table in the form that `rows.rs` parses.

/// The columns of a `TableSummary`. Revision and compacted revision are computed as kine computes them.
const SUMMARY: &str = "SELECT
    (SELECT COUNT(*) FROM kine),
    (SELECT COALESCE(MAX(id), 0) FROM kine),
    (SELECT COALESCE(MAX(prev_revision), 0) FROM kine WHERE name = 'compact_rev_key'),
    (SELECT COUNT(*) FROM kine
        JOIN (SELECT MAX(id) AS newest_id FROM kine GROUP BY name) AS newest ON id = newest_id
        WHERE deleted = 0 AND name <> 'compact_rev_key')";

/// What differs between the databases and their clients.
pub(super) struct Dialect {
    /// The names of the client program. The first one that exists is used.
    pub(super) programs: &'static [&'static str],
    /// Debian's package with that program.
    pub(super) package: &'static str,
    /// Starts a transaction whose reads all see one snapshot.
    pub(super) begin: &'static str,
    /// The columns `name` and `value` in hexadecimal.
    pub(super) hex_name: &'static str,
    pub(super) hex_value: &'static str,
    /// Makes a statement that prints the rows of a query while they arrive.
    pub(super) streamed: fn(&str) -> String,
}

impl Dialect {
    /// Prints one line: the summary.
    pub(super) fn summary(&self) -> String {
        format!("{}\n{};\n", self.begin, (self.streamed)(SUMMARY))
    }

    /// Prints the summary, then each `KineRow` of the same snapshot.
    pub(super) fn summary_and_rows(&self) -> String {
        let Dialect { hex_name, hex_value, .. } = self;
        let rows = format!(
            "SELECT id, created, deleted, COALESCE(create_revision, 0), COALESCE(lease, 0), \
             COALESCE(LENGTH(value), 0), {hex_name}, COALESCE({hex_value}, '') FROM kine ORDER BY id"
        );
        format!("{}{};\n", self.summary(), (self.streamed)(&rows))
    }
}
