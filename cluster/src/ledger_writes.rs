//! The count of the ledger's writes, which a leader never lowers. Pure.
//!
//! The nodes of a shared database each report the count that they have seen, in any order.

/// Name of the setting, with the version of its value: the ledger's id and the count.
pub const LEDGER_WRITES: &str = "ledger-writes.1";

/// The value that this node has proposed last, which may not be applied yet.
#[derive(Debug, Default)]
pub(crate) struct LedgerWrites(Option<String>);

impl LedgerWrites {
    /// The value to propose for `reported`: the highest count of the same ledger.
    pub(crate) fn raise(&mut self, applied: Option<&String>, reported: &str) -> String {
        let ledger = parse(reported).map(|(ledger, _)| ledger);
        let known = applied.into_iter().chain(&self.0).map(String::as_str);
        let same =
            known.filter(|value| ledger.is_some() && parse(value).map(|(of, _)| of) == ledger);
        let highest =
            same.chain([reported]).max_by_key(|value| parse(value)).unwrap_or(reported).to_owned();
        self.0.insert(highest).clone()
    }
}

fn parse(value: &str) -> Option<(&str, u64)> {
    let (ledger, count) = value.split_once(' ')?;
    Some((ledger, count.parse().ok()?))
}
