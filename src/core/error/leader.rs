//! Advice for a cluster that has lost a majority of its voters, shared by all backends.

/// The nodes that prevent a leader election, as far as the caller knows.
#[derive(Debug, Default)]
pub struct LostMajority {
    /// The members that are down, voters first.
    pub down: Vec<String>,
    /// The voters that are up, but lost their vote along with part of their WAL.
    pub without_vote: Vec<String>,
    /// True if a forced removal has appointed new voters, in which case the old ones must not be
    /// restarted.
    pub has_appointment: bool,
}

impl LostMajority {
    /// Returns advice on regaining a majority; `None` if neither a restart nor a removal would
    /// help.
    pub fn remedy(&self) -> Option<String> {
        let removal = format!("removenode {} --force", self.down.join(" "));
        let Some(first) = self.down.first() else {
            let voter = self.without_vote.first()?;
            return Some(format!(
                "no leader can restore the vote of {voter}: stop it, remove it, and let it join \
                 with a new directory (at the prompt: kill {voter}; removenode {voter} --force)"
            ));
        };
        if self.has_appointment {
            return Some(format!(
                "finish the forced removal: start the nodes that should remain, or else {removal}"
            ));
        }

        // A live node may not have heard of an appointment that another has made.
        Some(format!(
            "restart voters until a majority is up (at the prompt: restart {first}), but none that \
             a removenode --force has named; or if they are permanently lost: {removal}"
        ))
    }
}
