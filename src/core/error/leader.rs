//! The advice for a cluster that has lost the majority of its voters. It is the same on every backend.

/// What the operator, or the node that was asked, knows about the nodes that keep a cluster from electing a leader.
#[derive(Debug, Default)]
pub struct LostMajority {
    /// The members that are down, voters first.
    pub down: Vec<String>,
    /// The voters that are up, but have lost their votes with a part of their logs.
    pub without_vote: Vec<String>,
    /// True if a forced removal has appointed other voters. The former ones must not run beside them.
    pub has_appointment: bool,
}

impl LostMajority {
    /// Returns the step that gives a majority again; `None` if neither a restart nor a removal does.
    pub fn remedy(&self) -> Option<String> {
        let removal = format!("removenode {} --force", self.down.join(" "));
        let Some(first) = self.down.first() else {
            let voter = self.without_vote.first()?;
            return Some(format!(
                "no leader can restore the vote of {voter}: stop it, remove it, and let it join with a new directory (at \
                 the prompt: kill {voter}; removenode {voter} --force)"
            ));
        };
        if self.has_appointment {
            return Some(format!("finish the forced removal: start the nodes that are to stay, or else {removal}"));
        }

        // A live node may not have heard of an appointment that another has made.
        Some(format!(
            "restart voters until a majority is up (at the prompt: restart {first}), but none that a removenode --force \
             has named; or if they are permanently lost: {removal}"
        ))
    }
}
