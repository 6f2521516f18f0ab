package quorum

import (
	"time"

	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// maxWarningBytes limits a warning's text, which may quote a file.
const maxWarningBytes = 512

// sentReport records when a heartbeat's report was built (rule R1).
type sentReport struct {
	sequence uint64
	at       vote.Instant
}

// Counts are the server's counters since its start.
type Counts struct{ VoteChanges, Refusals uint64 }

// Status is the state of the node at one instant.
type Status struct {
	Counts
	Report         *witnessv1.ClusterReport
	Answer         *witnessv1.ClusterAnswer // the latest; nil: none yet, or the host is in no cluster
	WitnessAnswers bool                     // within the last lease
	CountsVote     bool                     // the client has confirmed a Yes that is still valid
	Lease          time.Duration            // what is left of a Yes
	// NeedsAgent means that the node is alone, and has the vote or waits for it.
	NeedsAgent bool
	// StoreErr is why the connection would not survive a restart of the agent, or nil.
	StoreErr error
}

// ReportInterval returns how often the agent must send a report.
func (s *Server) ReportInterval() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state.Voter.View.Timeout.ReportInterval()
}

// BuildReport returns the report for the heartbeat with this sequence number.
func (s *Server) BuildReport(sequence uint64) *witnessv1.ClusterReport {
	s.update(func() {}) // the timer may be late
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.readClockLocked()
	s.sent[sequence%maxUnanswered] = sentReport{sequence, now}
	return s.encodeReportLocked(now)
}

// HandleAnswer takes the cluster's part of the answer to a heartbeat. That is nil if the host is in no cluster.
func (s *Server) HandleAnswer(sequence uint64, m *witnessv1.ClusterAnswer) {
	s.update(func() {
		sent := s.sent[sequence%maxUnanswered]
		if sent.sequence != sequence || sequence <= s.answered.sequence {
			return
		}
		answer, err := wire.DecodeVoteAnswer(m)
		_, lastErr := wire.DecodeVoteAnswer(s.answer)
		switch {
		case m != nil && err == nil:
			s.state.Voter.HandleAnswer(answer, sent.at, s.readClockLocked())
		case err != nil && lastErr == nil:
			s.options.Logger.Error("the witness's vote is not understood; upgrade the agent", "error", err)
		case m == nil && (s.answer != nil || s.answered.sequence == 0):
			s.options.Logger.Warn("this host is in no cluster of the witness, so it gets no vote",
				"do", "witnessctl cluster add NAME --host HOST")
		}
		s.answered = sent
		s.answer = m
	})
}

// Status returns the current state.
func (s *Server) Status() Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.readClockLocked()
	r := s.state.Voter.Report(now)
	status := Status{
		Counts: s.counts, Report: s.encodeReportLocked(now), Answer: s.answer, StoreErr: s.storeErr,
		WitnessAnswers: s.answered.sequence != 0 && now < s.answered.at.Add(r.Timeout.Lease()),
		NeedsAgent:     len(r.Members) == 1 && r.Vote != vote.No,
	}
	if r.Vote == vote.Yes {
		status.Lease = time.Duration(max(0, s.state.Voter.LeaseEnd-now))
		status.CountsVote = r.Client == vote.ClientUp && r.Confirmed && (r.Permanent || status.Lease > 0)
	}
	return status
}

func (s *Server) encodeReportLocked(now vote.Instant) *witnessv1.ClusterReport {
	m := wire.EncodeVoteReport(s.state.Voter.Report(now))
	m.Place = s.options.Place
	m.JoinRequest = s.settings.joinRequest
	m.Unused = s.settings.unused
	for _, w := range s.listWarningsLocked(now) {
		m.Warnings = append(m.Warnings, &witnessv1.Warning{
			Code: w.Code, Severity: witnessv1.Severity(w.Severity), NotReady: w.NotReady,
			Text: limitText(w.Text, maxWarningBytes), Remedy: limitText(w.Remedy, maxWarningBytes),
		})
	}
	return m
}
