//! As whom a node starts: the one that its directory says, a new one of the cluster that it joins, or the first of a new cluster.

use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;

use super::NodeSettings;
use super::address_book::AddressBook;
use super::data_dir::NodeDir;
use super::error::NodeError;
use super::rpc::{RpcError, post};
use super::words::{JoinResponse, Rpc, RpcRequest};
use crate::clock::time::MonotonicClock;
use crate::error::Error;
use crate::error::unchanged;
use crate::serve::http::Identity;
use crate::storage::StorageError;
use crate::storage::directory::Note;
use crate::types::{NodeId, Time, check_label};
use crate::wire::PeerAddr;

/// Opens the directory, and finds out as whom: from its log, from the cluster that is to be joined, or as the founder of a new
/// one, which is what the last value says.
pub(super) fn find_home(
    settings: &NodeSettings,
    address: &str,
    is_called_off: bool,
    say: &mut dyn FnMut(&str),
) -> Result<(NodeDir, NodeId, bool), NodeError> {
    let is_founded = settings.data_dir.as_deref().is_some_and(NodeDir::is_founded);
    if is_founded {
        let mut home = NodeDir::open(settings, None)?;
        if let Some(number) = home.number().filter(|_| !is_called_off) {
            find_others(&home, settings, number, address)?;
            return Ok((home, number, false));
        }
        // It has yet to join: through whom it is told to, or whom it knew.
        let label = home.label.to_string();
        let contacts = contacts(settings, &home.addresses()?, address);
        if home.is_new() && contacts.is_empty() {
            return Ok(found(home, address, say));
        }
        let known = (home.directory.format.cluster_uid, settings.place());
        let admission = join(&contacts, Some(known), &label, address, say)?;
        home.begin_anew()?;
        return joined(home, &admission);
    }
    match &settings.join {
        None => Ok(found(NodeDir::open(settings, None)?, address, say)),
        Some(contact) => {
            let label = settings.label.clone().unwrap_or_else(|| settings.port.to_string());
            check_label(&label).map_err(Error::from)?;
            let admission = join(std::slice::from_ref(contact), None, &label, address, say)?;
            joined(NodeDir::open(settings, Some(&admission))?, &admission)
        }
    }
}

/// The first node of a new cluster.
fn found(home: NodeDir, address: &str, say: &mut dyn FnMut(&str)) -> (NodeDir, NodeId, bool) {
    say(&format!("a new cluster begins here; others join it: kvsim node PORT --join {address}"));
    (home, NodeId(1), true)
}

fn joined(home: NodeDir, admission: &JoinResponse) -> Result<(NodeDir, NodeId, bool), NodeError> {
    let mut addresses = AddressBook::default();
    addresses.learn(&admission.book);
    home.directory.write_note(Note::Peers, &addresses.to_text())?;
    Ok((home, NodeId(admission.number), false))
}

/// Who may know more: whom the user names, then everybody who is known.
fn contacts(settings: &NodeSettings, known: &AddressBook, address: &str) -> Vec<String> {
    let others = known.iter().map(|listing| &listing.address).filter(|known| *known != address);
    settings.join.iter().chain(others).cloned().collect()
}

/// A node that returns asks where the others are, and whether its own process still runs.
#[expect(clippy::disallowed_methods, reason = "another process has no other way to tell that it is there")]
fn find_others(home: &NodeDir, settings: &NodeSettings, number: NodeId, address: &str) -> Result<(), NodeError> {
    let mut known = home.addresses()?;
    let of_cluster = Identity { cluster: home.directory.format.cluster_uid, node: None };
    let call = Rpc { wish: RpcRequest::Peers, passed_on: 0 };
    let (sender, answers) = channel();
    for contact in contacts(settings, &known, address) {
        let (sender, call) = (sender.clone(), call.clone());
        thread::spawn(move || {
            let answer = post(&contact, Some(of_cluster), &call);
            // Nobody listens where another answer has ended this.
            let _ = sender.send((contact, answer));
        });
    }
    drop(sender);
    for (contact, answer) in answers {
        match answer {
            Ok(Ok(told)) => drop(known.learn(&serde_json::from_value::<Vec<PeerAddr>>(told).unwrap_or_default())),
            Err(RpcError::Another) if settings.join.as_ref() == Some(&contact) => {
                return Err(NodeError::OtherCluster { address: contact, directory: settings.place() });
            }
            _ => {}
        }
    }
    let itself = Identity { node: Some(number), ..of_cluster };
    // One that was started with this one, from a copy of the directory, may listen in a moment only.
    let is_running = |address: &str| {
        (0..TWIN_TRIES).any(|nth| {
            thread::sleep(if nth == 0 { Duration::ZERO } else { BETWEEN_TRIES });
            post(address, Some(itself), &call).is_ok()
        })
    };
    if let Some(own) = known.get(number).filter(|own| own.address != address)
        && is_running(&own.address)
    {
        return Err(NodeError::Running {
            label: own.label.clone(),
            address: own.address.clone(),
            directory: settings.place(),
        });
    }
    match home.directory.write_note(Note::Peers, &known.to_text()) {
        // What was kept before stays, and the others tell the rest.
        Err(StorageError::NoRoom { .. }) => Ok(()),
        noted => Ok(noted?),
    }
}

/// Asks to be taken into the ring, until a contact has begun that, says why not, or none has answered for a while. `known` is the
/// cluster of the directory that there is, and where that is: no other is joined with it.
#[expect(clippy::disallowed_methods, reason = "who would join waits for a cluster that has no other way to tell")]
fn join(
    contacts: &[String],
    known: Option<(u64, String)>,
    label: &str,
    address: &str,
    say: &mut dyn FnMut(&str),
) -> Result<JoinResponse, NodeError> {
    let wish = RpcRequest::Join { label: label.to_owned(), address: address.to_owned() };
    let call = Rpc { wish, passed_on: 0 };
    let asked = known.as_ref().map(|(cluster, _)| Identity { cluster: *cluster, node: None });
    let clock = MonotonicClock::start();
    loop {
        let mut unheard = None;
        for contact in contacts {
            // A joiner has no data to fear for.
            match post(contact, asked, &call).map(|answer| answer.map_err(|said| said.replace(unchanged(true), ""))) {
                Ok(Ok(words)) => {
                    let admission = serde_json::from_value(words);
                    let broken = |error: serde_json::Error| NodeError::NoContact {
                        address: contact.clone(),
                        why: format!("what it says is no admission ({error})"),
                    };
                    return admission.map_err(broken);
                }
                Ok(Err(said)) if is_passing(&said) && clock.now() < PATIENCE => {
                    unheard = None;
                    say(&format!("{contact} says: {said}; asking again"));
                }
                Ok(Err(said)) => return Err(NodeError::Refused { said }),
                Err(error) => {
                    let address = contact.clone();
                    unheard = Some(match &known {
                        Some((_, directory)) if error == RpcError::Another => {
                            NodeError::OtherCluster { address, directory: directory.clone() }
                        }
                        _ => NodeError::NoContact { address, why: error.to_string() },
                    });
                }
            }
        }
        if let Some(error) = unheard.filter(|_| clock.now() >= CONTACT_PATIENCE) {
            return Err(error);
        }
        thread::sleep(BETWEEN_TRIES);
    }
}

/// Whether it may be otherwise in a moment: nobody leads yet, or the ring is changing.
fn is_passing(said: &str) -> bool {
    ["KV-E136", "KV-E203", "KV-E204", "KV-E301"].iter().any(|code| said.starts_with(code))
}

/// How long a ring change, or an election, is waited for by who would join.
const PATIENCE: Time = Time(120_000_000);
/// How long a contact that does not answer is tried.
const CONTACT_PATIENCE: Time = Time(5_000_000);
const BETWEEN_TRIES: Duration = Duration::from_millis(250);
/// How often the address is tried at which the node ran last.
const TWIN_TRIES: usize = 5;
