//! The statements that only a host can run, because they need a cluster or a terminal.

/// A statement that the analyzer passes on.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the fields are the clauses of the statements")]
pub enum Command {
    /// `SHOW` or `LIST`.
    Show { listing: Listing, is_extended: bool },
    /// `DESCRIBE name`. The analyzer checks that the stream or table exists.
    Describe { name: String, is_extended: bool },
    /// `DESCRIBE STREAMS` or `DESCRIBE TABLES`.
    DescribeAll { listing: Listing, is_extended: bool },
    /// `DESCRIBE FUNCTION`. The analyzer checks that the function exists.
    DescribeFunction(String),
    /// `DESCRIBE CONNECTOR`.
    DescribeConnector(String),
    /// `PRINT`, which shows every `interval`-th record.
    Print { topic: String, from_beginning: bool, interval: u64, limit: Option<u64> },
    /// `CREATE SOURCE CONNECTOR` or `CREATE SINK CONNECTOR`.
    CreateConnector { name: String, is_source: bool, if_not_exists: bool, config: Vec<(String, String)> },
    /// `DROP CONNECTOR`.
    DropConnector { name: String, if_exists: bool },
    /// `ASSERT TOPIC`.
    AssertTopic { topic: String, exists: bool, config: Vec<(String, String)>, timeout_ms: Option<i64> },
    /// `ASSERT SCHEMA`.
    AssertSchema { subject: Option<String>, id: Option<u64>, exists: bool, timeout_ms: Option<i64> },
    /// `RUN SCRIPT`. Only a shell may read the file.
    RunScript(String),
}

/// The kind of object that `SHOW` lists.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the keywords")]
pub enum Listing {
    Streams,
    Tables,
    Queries,
    Types,
    Functions,
    Properties,
    Variables,
    Topics,
    AllTopics,
    Connectors,
    SourceConnectors,
    SinkConnectors,
    ConnectorPlugins,
}
