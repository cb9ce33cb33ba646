use std::io;
use std::time::Instant;

use ferry_types::NodeId;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::{TransferLeaderError, TransferLeaderRequest};

use super::peer_client::unexpected;
use super::{Connection, PeerService};
use crate::leadership::detector::Event;
use crate::propose::clock::wall_clock;
use crate::raft::convert;
use crate::wire::{
    Body, StatusReply, StatusRequest, TransferReply, TransferRequest, VoteReply, VoteRequest,
};

/// Answers calls until the caller disconnects.
#[expect(clippy::wildcard_enum_match_arm, reason = "all other messages are rejected")]
pub(crate) async fn run(
    service: &PeerService,
    caller: NodeId,
    mut connection: Connection,
) -> io::Result<()> {
    loop {
        let reply = match connection.receive().await? {
            Body::Vote(request) | Body::PreVote(request) if !may_lead(service, request).await => {
                Body::Voted(refusal(service))
            }
            Body::Vote(request) => {
                let reply = service.raft.vote(vote_request(service, request)).await;
                Body::Voted(vote_reply(reply.map_err(io::Error::other)?))
            }
            Body::PreVote(request) => {
                let reply = service.raft.pre_vote(vote_request(service, request)).await;
                Body::Voted(vote_reply(reply.map_err(io::Error::other)?))
            }
            Body::Transfer(request) => Body::Transferred(transfer(service, request).await?),
            Body::ReadIndex(request) => Body::ReadIndexed(service.reads.index(request).await),
            Body::Status(StatusRequest { pulse: Some(pulse) }) => {
                service.monitor.report(Event::Pulse(caller, pulse));
                Body::StatusIs(StatusReply::default())
            }
            Body::Status(_) => Body::StatusIs(status(service)),
            other => return Err(unexpected(&other)),
        };
        connection.send(reply).await?;
    }
}

/// Returns false if the candidate lacks a committed entry. After its start, this node first asks
/// all members for such entries.
async fn may_lead(service: &PeerService, request: VoteRequest) -> bool {
    service.surveys.first().await;
    service.handshake.commit.allows_candidate(request.vote.into(), request.last)
}

fn refusal(service: &PeerService) -> VoteReply {
    let vote = service.raft.server_metrics().borrow_watched().vote;
    let last = service.raft.data_metrics().borrow_watched().last_log;
    vote_reply(openraft::raft::VoteResponse::new(vote, last, false))
}

fn vote_request(
    service: &PeerService,
    request: VoteRequest,
) -> openraft::raft::VoteRequest<crate::raft::Config> {
    // No read relies on the lease of a leader, so it does not matter which one allowed a transfer.
    let leader = service.raft.server_metrics().borrow_watched().vote;
    openraft::raft::VoteRequest {
        vote: convert::vote(request.vote.into()),
        last_log_id: request.last.map(|id| convert::log_id(id.into())),
        leadership_transfer_from: request.is_transfer.then_some(leader),
    }
}

fn vote_reply(reply: openraft::raft::VoteResponse<crate::raft::Config>) -> VoteReply {
    VoteReply {
        vote: convert::stored_vote(&reply.vote).into(),
        granted: reply.vote_granted,
        last: reply.last_log_id.map(|id| convert::stored_log_id(&id).into()),
    }
}

async fn transfer(service: &PeerService, request: TransferRequest) -> io::Result<TransferReply> {
    let last = request.last.map(|id| convert::log_id(id.into()));
    let request = TransferLeaderRequest::new(convert::vote(request.from.into()), request.to, last);
    service.monitor.report(Event::Transfer);
    let outcome = loop {
        let outcome =
            service.raft.handle_transfer_leader(request.clone()).await.map_err(io::Error::other)?;
        // openraft waits only for an election timeout.
        let is_late = matches!(outcome, Err(TransferLeaderError::LogNotFlushed { .. }));
        if !is_late || service.log.disk_wait().is_zero() {
            break outcome;
        }
    };
    Ok(match outcome {
        Ok(()) => TransferReply::default(),
        Err(TransferLeaderError::VoteChanged { actual, .. }) => TransferReply {
            vote_changed: Some(convert::stored_vote(&actual).into()),
            log_not_flushed: false,
        },
        Err(TransferLeaderError::LogNotFlushed { .. }) => {
            TransferReply { vote_changed: None, log_not_flushed: true }
        }
    })
}

fn status(service: &PeerService) -> StatusReply {
    let server = service.raft.server_metrics().borrow_watched().clone();
    let data = service.raft.data_metrics().borrow_watched().clone();
    let members = server.membership_config;
    let (rejected, has_reached_rejected) = service.progress.borrow().rejected;
    let (room, raft) = (&service.snapshot_room, &service.raft);
    let (space, log, state) = (*service.space.borrow(), &service.log, &service.activity);
    let fsync =
        log.last_fsync().max(log.disk_wait()).max(state.disk_wait()).max(state.reader_wait());
    let counted = if room.excuses_shortage(raft) { crate::Space::default() } else { space };
    let (is_campaigning, has_lost_leader) = {
        let detector = service.monitor.detector();
        (detector.is_campaigning(Instant::now()), detector.suspects_leader())
    };
    StatusReply {
        lacks_room_for_snapshot: room.missing_bytes(raft).is_some(),
        is_campaigning,
        rejected,
        has_reached_rejected,
        pid: std::process::id(),
        term: server.vote.leader_id.term,
        leads: server.state == openraft::ServerState::Leader,
        last: data.last_log.map(|id| convert::stored_log_id(&id).into()),
        applied: Some(service.progress.borrow().index.get()),
        shortage: counted.shortage,
        disk: counted.disk,
        memory: counted.memory,
        quota_bytes: counted.quota_bytes,
        unused_memory_bytes: counted.unused_memory_bytes,
        measured_index: space.index,
        is_short: space.shortage.is_some(),
        fsync_ms: fsync.as_millis().try_into().unwrap_or(u64::MAX),
        has_lost_leader,
        digest: service.digest.borrow().clone(),
        members_at: members.log_id().map(|id| convert::stored_log_id(&id).into()),
        members: members.nodes().map(|(id, member)| (*id, member.address.peer.clone())).collect(),
        clock_us: wall_clock().as_micros().try_into().unwrap_or(u64::MAX),
        intake: service.intake.count(),
    }
}
