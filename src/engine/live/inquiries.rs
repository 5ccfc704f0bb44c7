//! Sends [inquiries](Inquiry) to several nodes at once, so that silent nodes share one timeout.

use std::fmt::Display;

use kvsim_core::storage::StorageError;
use kvsim_sim::api::{Diagnostic, Error, ErrorCode};

use super::bulk::{self, Finding, INQUIRY_PATH, Inquiry};
use super::http::{NoResponse, NodeRequest, NodeResponse};
use super::{LiveClient, NodeAddr, unanswered};

/// The nodes that did not respond, each with the reason.
pub(super) type Failures = Vec<(NodeAddr, NoResponse)>;

impl LiveClient {
    /// Returns each node's finding or refusal, in order.
    pub(super) fn inquire(
        &self,
        inquiries: &[(&NodeAddr, Inquiry)],
    ) -> Vec<Result<Result<Finding, Error>, NoResponse>> {
        let requests = inquiries.iter().map(|(node, inquiry)| {
            (*node, NodeRequest::bulk(INQUIRY_PATH, inquiry), self.timeout_for(node))
        });
        self.http.send_and_decode(requests.collect(), finding)
    }

    /// Returns the size of the largest value that all responding nodes take, if any responds.
    pub(crate) fn max_value(&mut self) -> Option<usize> {
        let mut nodes = self.routing.nodes();
        nodes.retain(|node| !self.is_silent(node));
        let inquiries = nodes.iter().map(|node| (node, Inquiry::MaxValue)).collect();
        let mut limits = Vec::new();
        let result = self.read_pages(inquiries, |_, _, finding| {
            let Finding::MaxValue(limit) = finding else { return Page::Invalid };
            limits.push(limit);
            Page::Last
        });
        // The requests that follow meet the same error, and report it.
        let (failures, limit) = result.ok().zip(limits.into_iter().min())?;
        // Those requests will avoid a silent node without a word.
        failures.iter().for_each(|(node, _)| self.note_left_out(node));
        Some(limit)
    }

    pub(super) fn note_left_out(&mut self, node: &NodeAddr) {
        self.notes.push(format!("{node} did not respond, so other nodes were asked"));
    }

    /// Reads page after page from each node. `on_page` gets the node's index in `inquiries` and its
    /// finding, and advances the inquiry.
    ///
    /// # Errors
    /// A node has refused or sent a wrong finding, or the user has stopped the command.
    pub(super) fn read_pages(
        &mut self,
        inquiries: Vec<(&NodeAddr, Inquiry)>,
        mut on_page: impl FnMut(usize, &mut Inquiry, Finding) -> Page,
    ) -> Result<Failures, Error> {
        let mut failures = Failures::new();
        let mut indexes: Vec<usize> = (0..inquiries.len()).collect();
        let mut open = inquiries;
        while !open.is_empty() {
            let responses = self.inquire(&open);
            if self.http.is_interrupted() {
                return Err(StorageError::Interrupted.into());
            }

            let asked = std::mem::take(&mut open).into_iter().zip(std::mem::take(&mut indexes));
            for (((node, mut inquiry), index), response) in asked.zip(responses) {
                self.observe(node, response.as_ref().err());
                match response {
                    Err(failure) => failures.push((node.clone(), failure)),
                    Ok(finding) => match on_page(index, &mut inquiry, finding?) {
                        Page::Last => {}
                        Page::HasNext => {
                            open.push((node, inquiry));
                            indexes.push(index);
                        }
                        Page::Invalid => {
                            return Err(other_version(node, "its answer does not fit"));
                        }
                    },
                }
            }
        }
        Ok(failures)
    }

    /// Returns the error for a command to which no node has responded.
    pub(super) fn all_silent(&self, failures: &Failures) -> Error {
        let reasons: Vec<_> =
            failures.iter().map(|(node, failure)| failure.describe(node)).collect();
        unanswered(reasons.join(", "), &self.start_again("it"))
    }
}

/// What a finding has turned out to be.
pub(super) enum Page {
    Last,
    HasNext,
    /// It does not fit the inquiry, or would be followed by itself for ever.
    Invalid,
}

fn finding(response: NodeResponse) -> Result<Finding, Error> {
    if response.status >= 500 {
        return Err(response.error());
    }
    let finding = if response.is_success() { bulk::decode(&response.body) } else { None };
    let NodeResponse { sender, status, .. } = response;
    finding.ok_or_else(|| other_version(&sender, &format!("HTTP status {status}")))
}

fn other_version(node: &impl Display, sign: &str) -> Error {
    let message = format!("{node} does not list its keys as expected ({sign})");
    let hint = "run the same version of kvsim on the client and all nodes";
    Error::External(Diagnostic::new(ErrorCode::Unknown, message).hint(hint))
}
