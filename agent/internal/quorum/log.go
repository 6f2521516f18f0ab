package quorum

import (
	"context"
	"log/slog"
	"reflect"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/internal/vote"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// logQueue keeps a blocked log from delaying the client. It drops records while it is full.
type logQueue chan slog.Record

func newLogQueue() logQueue { return make(logQueue, 256) }

func (q logQueue) add(level slog.Level, message string, args ...any) {
	record := slog.NewRecord(clock.Now(), level, message, 0)
	record.Add(args...)
	select {
	case q <- record:
	default:
	}
}

// writeRecords returns when ctx has ended and the queue is empty.
func (q logQueue) writeRecords(ctx context.Context, log *slog.Logger) {
	for ctx.Err() == nil || len(q) > 0 {
		select {
		case record := <-q:
			if log.Enabled(ctx, record.Level) {
				_ = log.Handler().Handle(ctx, record)
			}
		case <-ctx.Done():
		}
	}
}

// announceChangesLocked logs what has changed since the last commit, and asks for a heartbeat.
func (s *Server) announceChangesLocked() {
	old, r := s.latest, s.state.Voter.Report(s.readClockLocked())
	if reflect.DeepEqual(old, r) {
		return
	}
	s.latest = r
	s.options.OnChange()
	if r.Client != old.Client {
		s.logClientLocked(r)
	}
	if r.Vote != old.Vote {
		s.counts.VoteChanges++
	}
	switch {
	case r.Vote == old.Vote && r.Ring == old.Ring && r.Permanent == old.Permanent:
	case r.Vote == vote.No:
		s.log.add(slog.LevelWarn, "vote changed", append(describeVote(r), "why", s.explainNoLocked(r))...)
	default:
		s.log.add(slog.LevelInfo, "vote changed", describeVote(r)...)
	}
}

func (s *Server) logClientLocked(r vote.Report) {
	switch r.Client {
	case vote.ClientUp:
		s.refusal.until = 0
		s.log.add(slog.LevelInfo, "corosync-qdevice is connected", "cluster_name", r.ClusterName, "node_id", r.NodeID,
			"timeout", r.Timeout.String())
	case vote.ClientStalled:
		s.log.add(slog.LevelWarn, "corosync-qdevice is not responding")
	case vote.ClientDown:
		s.log.add(slog.LevelWarn, "corosync-qdevice has disconnected")
	}
}

func (s *Server) explainNoLocked(r vote.Report) string {
	switch {
	case r.Client == vote.ClientDown:
		return "corosync-qdevice is not connected"
	case s.answer.GetVote() == witnessv1.Vote_VOTE_NO && s.answer.GetRing().GetNumber() == r.Ring.Number:
		return "the witness refused it: " + s.answer.GetReason()
	}
	return "no valid lease from the witness"
}

func describeVote(r vote.Report) []any {
	names := map[vote.Vote]string{vote.Wait: "wait", vote.Yes: "yes", vote.No: "no"}
	return []any{"vote", names[r.Vote], "ring", r.Ring.String(), "members", r.Members, "permanent", r.Permanent}
}
