//! `leader` and `members`: each node's view of the cluster.
//!
//! A *view* is what one node, the *observer*, believes about one member. `members` merges the views
//! of all observers, and lists those that differ. `phi` is the failure detector's suspicion level.
//!
//! ```text
//! member  state  highest phi  incarnation  epoch
//! node1   up             0.2            2      1
//! node2   up             0.1            1      1
//! node3   up             0.5            1      1
//! All 3 running nodes agree on who is up.
//! ```

use std::borrow::Borrow;

use kvsim_core::types::prose::{first_names, list};
use kvsim_sim::api::{
    LeaderReport, LeaderView, MemberState, MemberViewReport, MembersReport, NoLeaderReason,
    NodeState,
};

use super::TextWriter;

/// Shows the leader and the voters, and then the nodes that believe in another leader or in none.
pub(super) fn leader(out: &mut TextWriter, report: &LeaderReport, hint: Option<&str>) {
    let term = report.term;
    match &report.leader {
        Some(leader) if report.is_ready => {
            out.lead(&format!("{leader} is the leader, in term {term}."))
        }
        Some(leader) => out
            .lead(&format!("{leader} was elected for term {term}, and is waiting for the voters.")),
        None => {}
    }
    if let Some(NoLeaderReason { why, .. }) = &report.absence {
        out.lead(&format!("There is no leader: {why}."));
        out.dim("Ring changes need a leader, but reads and writes do not.");
    }

    let voters = report.voters.iter().map(|voter| match voter.state {
        NodeState::Up => voter.id.clone(),
        state => format!("{} ({state})", voter.id),
    });
    let voters: Vec<String> = voters.collect();
    match &voters[..] {
        [only] => out.dim(&format!("The only voter is {only}.")),
        voters => out.dim(&format!("The voters are {}.", list(voters))),
    }
    if let Some(zone) = &report.critical_zone {
        out.line(&format!(
            "warning: losing zone {zone} would leave no majority of the voters, and so no leader"
        ));
    }
    for name in &report.lost_votes {
        out.line(&format!(
            "{name} has lost its vote with part of its log, and is waiting to be restored."
        ));
    }

    if let Some(hint) = hint {
        out.line(&format!("hint: {hint}"));
    }

    // Nodes with the same view of the leader share a line.
    if report.leader.is_some() {
        let views = report.others.iter().map(|view| (view_of(view), &*view.node));
        for (leader, names) in super::group_by_key(views) {
            out.line(&leader_view(&names, leader));
        }
    }
}

/// Returns the leader that a node believes in, with its term.
fn view_of(view: &LeaderView) -> Option<(&str, u64)> {
    Some((view.leader.as_deref()?, view.term))
}

/// Says which leader the named nodes believe in.
fn leader_view(names: &[&str], leader: Option<(&str, u64)>) -> String {
    let (believe, know) =
        if names.len() == 1 { ("believes", "does not know") } else { ("believe", "do not know") };
    match leader {
        Some((leader, term)) if names == [leader] => {
            format!("{leader} believes that it is the leader, in term {term}.")
        }
        Some((leader, term)) => {
            format!("{} {believe} that {leader} is the leader, in term {term}.", name_list(names))
        }
        None => format!("{} {know} of a leader.", name_list(names)),
    }
}

/// Shows the views of the one node that was asked, or else the merged views of all nodes.
pub(super) fn members(out: &mut TextWriter, report: &MembersReport) {
    if report.seen_by.is_some()
        && let Some(view) = report.leaders.first()
    {
        out.line(&leader_view(&[&view.node], view_of(view)));
        let rows = report.members.iter().map(|view| row(view, view.state.name()));
        out.table(["member", "state", "phi", "incarnation", "epoch"], 2, rows);
    } else if report.members.is_empty() {
        out.line("No node is running.");
    } else {
        all_views(out, report);
    }
}

/// Shows a row for each member as most others see it, and below the table the observers that
/// disagree.
fn all_views(out: &mut TextWriter, report: &MembersReport) {
    let mut rows = Vec::new();
    let mut dissents = Vec::new();
    // The report is sorted by member, so each chunk holds all views of one member.
    for views in report.members.chunk_by(|one, other| one.id == other.id) {
        let (common, is_disputed) = common_view(views);
        let state = if is_disputed { "disputed" } else { common.state.name() };
        rows.push(row(&common, state));

        for state in MemberState::ALL {
            let observers = observers_of(views, state);
            if state != common.state && !observers.is_empty() {
                dissents.push((Dissent { state, observers }, common.id.clone()));
            }
        }
    }
    out.table(["member", "state", "highest phi", "incarnation", "epoch"], 2, rows);

    // `leaders` has one entry for each node that was asked.
    if let [only] = &report.leaders[..] {
        return out.line(&format!("Only {} is running.", only.node));
    }
    let running = report.leaders.len();
    if dissents.is_empty() {
        return out.line(&format!("All {running} running nodes agree on who is up."));
    }

    // Members about which the same observers hold the same dissent share a line.
    out.line(&format!("The {running} running nodes do not agree on who is up:"));
    for (Dissent { state, observers }, members) in super::group_by_key(dissents) {
        let verb = if observers.len() == 1 { "sees" } else { "see" };
        let is_about_itself = members.len() == 1 && members == observers;
        let members = if is_about_itself { "itself".to_owned() } else { name_list(&members) };
        out.line(&format!("  {} {verb} {members} as {}", name_list(&observers), state.name()));
    }
}

/// A state that some observers see for a member, although the common view is another.
#[derive(PartialEq)]
struct Dissent<'a> {
    state: MemberState,
    observers: Vec<&'a str>,
}

/// Returns the names of the nodes whose view has this `state`.
fn observers_of(views: &[MemberViewReport], state: MemberState) -> Vec<&str> {
    views.iter().filter(|view| view.state == state).map(|view| &*view.as_seen_by).collect()
}

/// Merges all `views` of one member. The result has the state that most nodes see, the highest phi
/// among those nodes, and the highest incarnation and epoch of all.
///
/// Also returns true if that state is disputed, because it lacks a majority.
fn common_view(views: &[MemberViewReport]) -> (MemberViewReport, bool) {
    // A member always says that it is up, so its own view counts only if nobody else can be asked.
    let others: Vec<_> = views.iter().filter(|view| view.as_seen_by != view.id).collect();
    let votes = |state: MemberState| others.iter().filter(|view| view.state == state).count();
    // A tie between views goes to the worse state.
    let winner = others.iter().max_by_key(|view| (votes(view.state), view.state, view.epoch));
    let (winner, is_disputed) = match winner {
        Some(&view) => (view, votes(view.state) * 2 <= others.len()),
        None => (&views[0], false),
    };

    let mut common = MemberViewReport { phi: 0.0, ..winner.clone() };
    for view in views {
        if view.state == common.state {
            common.phi = common.phi.max(view.phi);
        }
        common.incarnation = common.incarnation.max(view.incarnation);
        common.epoch = common.epoch.max(view.epoch);
    }
    (common, is_disputed)
}

fn row(
    MemberViewReport { id, phi, incarnation, epoch, .. }: &MemberViewReport,
    state: &str,
) -> [String; 5] {
    [
        id.clone(),
        state.to_owned(),
        format!("{phi:.1}"),
        incarnation.to_string(),
        epoch.0.to_string(),
    ]
}

fn name_list(names: &[impl Borrow<str>]) -> String {
    first_names(names, MAX_NAMES)
}

/// The most nodes that a line names.
const MAX_NAMES: usize = 8;
