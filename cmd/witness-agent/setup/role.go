package setup

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/agent/state"
	"github.com/witnessd/witnessd/internal/identity"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// roleTimeout bounds the request for this host's pairs, across all nodes.
const roleTimeout = 30 * time.Second

// recoverRole sets mirror or replica on a reinstalled host, which the witness has in a pair that the host does not
// remember. Otherwise the command that once installed the primary would offer a new, unrelated database to that pair.
func (s *setup) recoverRole(ctx context.Context, c config.Config, partner string) error {
	i, ambiguous := s.selectMirror(c)
	if ambiguous != nil || s.mirror || s.replica || i.Spec().Setup == nil {
		return nil //nolint:nilerr // Without a single instance, or with a role, the flags decide.
	}
	if _, known, err := state.In(c.StateDir, c.RunDir).Epoch(i.Name).Load(); err != nil || known {
		return nil //nolint:nilerr // The doctor reports a damaged file, with its remedy.
	}
	if !exists(c.TLS.Cert) {
		s.printLine("pair: would ask the witness whether this host is already a standby, and then act as with --mirror")
		return nil
	}
	pairs, err := listOwnPairs(ctx, c)
	if err != nil {
		s.printLine("pair: could not ask the witness for this host's role (%s); a reinstalled standby needs --mirror",
			engine.OneLine(err.Error()))
	}
	for _, p := range pairs {
		if p.GetInstance() == i.Name {
			return s.applyRole(ctx, c.Host, i, p, partner)
		}
	}
	return nil
}

func listOwnPairs(ctx context.Context, c config.Config) ([]*witnessv1.OwnPair, error) {
	who, err := identity.Open(c.TLS, identity.Host, nil)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, roleTimeout)
	defer cancel()
	return link.ListOwnPairs(ctx, c.Witness.Endpoints, who)
}

// applyRole decides what happens to the data of an instance that returns to its pair.
func (s *setup) applyRole(
	ctx context.Context, host string, i config.Instance, p *witnessv1.OwnPair, partner string,
) error {
	spec := i.Spec()
	s.rejoins = p.GetName()
	switch dir := spec.CurrentDataDir(); {
	case exists(filepath.Join(dir, spec.Setup.PairedMarker)):
		s.printLine("pair: this host is in pair %s; keeping its data in %s", p.GetName(), dir)
	case p.GetPrimary() != host:
		s.mirror = p.GetMirror() == host
		s.replica = p.GetMirror() != host
		s.printLine("pair: this host is a standby in pair %s, and needs a copy of %s", p.GetName(), p.GetPrimary())
	default:
		if _, hasData := spec.Setup.Vacate(ctx, partner, false, true); hasData == nil {
			return fmt.Errorf("this host is the primary of pair %s, but %s lacks its data. Mount or restore the data, or "+
				"promote another host (see witnessctl pair explain %[1]s); then repeat this command", p.GetName(), dir)
		}
		s.printLine("pair: this host is the primary of pair %s; the agent will check that %s holds its data",
			p.GetName(), dir)
	}
	return nil
}
