package admin

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/sys/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
)

const (
	// settingsCheckTimeout is how long hosts have to respond. witnessctl tries another node after 5 s.
	settingsCheckTimeout = 4 * time.Second
	// responseDelay is kept from a caller's deadline, so that a slow host does not look like a frozen node.
	responseDelay = 500 * time.Millisecond
)

// settingsTerm is the part of *leader.Term that runs checks. backend.Term is released, and cannot gain methods.
type settingsTerm interface {
	CheckSettings(context.Context, pair.ID, []pair.HostID, protocol.SettingsOrder, time.Duration) (
		map[pair.HostID]protocol.SettingsResult, error)
}

var _ settingsTerm = (*leader.Term)(nil)

// ExplainConfigure is the dry run of Configure. It is a method of its own, because an older node would ignore a new
// field of ConfigureRequest and make the change.
func (s *Service) ExplainConfigure(
	ctx context.Context, req *witnessv1.ExplainConfigureRequest,
) (*witnessv1.ExplainConfigureResponse, error) {
	live, err := s.readPair(ctx, req.GetPair())
	if err != nil {
		return nil, err
	}
	body, bad := s.previewShare(live, req)
	if bad != nil {
		return nil, s.Refuse(bad, req.GetPair())
	}
	hosts := []pair.HostID{live.Record.Primary, live.Record.Mirror}
	for _, c := range live.Record.Replicas.All() {
		hosts = append(hosts, c.Host)
	}
	results, err := s.askHosts(ctx, live, hosts, body)
	if err != nil {
		return nil, s.ToStatus(err, req.GetPair())
	}
	m := &witnessv1.ExplainConfigureResponse{}
	for _, host := range hosts {
		result, responded := results[host]
		if !responded {
			result.Unchecked = []string{explainMissingResult(live, host)}
		}
		_, replica := live.Record.Replicas.Find(host)
		m.Hosts = append(m.Hosts, &witnessv1.HostSettingsCheck{
			Host: string(host), Replica: replica, Accepted: result.Accepted(), Refused: result.Refused,
			Unchecked: result.Unchecked,
		})
	}
	return m, nil
}

// previewShare returns the command that Configure would propose, or the witness's own refusal.
func (s *Service) previewShare(
	live leader.PairSnapshot, req *witnessv1.ExplainConfigureRequest,
) (pair.Share, *pair.Refusal) {
	if expected := protocol.Revision(req.GetExpectedRevision()); expected != 0 && expected != live.Record.Revision {
		return pair.Share{}, pair.StaleRevision(live.Record, expected)
	}
	body, bad := buildShare(live.Record, req)
	if bad != nil {
		return body, bad
	}
	return body, pair.CheckRequest(live.Record, live.Watch, pair.CommandRequest{Body: body}, live.Now)
}

// askHosts waits only for hosts that are reporting, so that the others cost no timeouts.
func (s *Service) askHosts(
	ctx context.Context, live leader.PairSnapshot, hosts []pair.HostID, body pair.Share,
) (map[pair.HostID]protocol.SettingsResult, error) {
	leading, err := s.CurrentTerm()
	term, ok := leading.(settingsTerm)
	if !ok {
		return nil, err // With another implementation of Term, no host responds.
	}
	var able []pair.HostID
	for _, host := range hosts {
		if live.Watch.Fresh(live.Record, host, live.Now) {
			able = append(able, host)
		}
	}
	order := protocol.SettingsOrder{ID: rand.Uint64() | 1, Rules: body.Logins} // unique across leaders, and not zero
	for _, one := range body.Settings {
		order.Settings = append(order.Settings, protocol.Setting(one))
	}
	timeout := settingsCheckTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, deadline.Sub(clock.Now())-responseDelay)
	}
	return term.CheckSettings(ctx, live.Record.ID, able, order, timeout)
}

func explainMissingResult(live leader.PairSnapshot, host pair.HostID) string {
	if !live.Watch.Fresh(live.Record, host, live.Now) {
		return "its agent is not reporting"
	}
	return "its agent did not respond in time"
}
