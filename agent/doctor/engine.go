package doctor

import (
	"cmp"
	"context"
	"path/filepath"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/link/partner"
	"github.com/witnessd/witnessd/agent/routing"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/sys/resolver"
)

// examineTimeout bounds the examination of one instance: a hanging database must not hang the doctor.
const examineTimeout = time.Minute

// examineInstance runs the engine's checks for an instance, after its fixes if those are requested.
func (h host) examineInstance(ctx context.Context, c config.Instance, options Options) []Finding {
	ctx, cancel := context.WithTimeout(ctx, examineTimeout)
	defer cancel()
	newExaminer := c.Spec().NewExaminer
	if newExaminer == nil {
		return nil
	}
	examiner, err := newExaminer(filepath.Join(h.config.StateDir, c.Name), c.Gate.Exclusive)
	if err != nil {
		return []Finding{Finding{Check: c.Name}.withError(err, "see the message")}
	}
	defer examiner.Close()
	if timed, ok := examiner.(engine.LeaseAware); ok {
		if file, known, err := h.store.Epoch(c.Name).Load(); err == nil && known && file.Timing.Lease > 0 {
			timed.SetLease(file.Timing.Lease)
		}
	}
	partner := h.partnerOf(ctx, c.Name, options)
	partner.Accepted = c.AcceptedDifferences
	var found []Finding
	if options.Fix {
		found = FixFindings(c.Name, examiner.Mend(ctx, partner.Address, options.DryRun), options.DryRun)
	}
	for _, check := range examiner.Examine(ctx, partner) {
		found = append(found, Finding{
			Check: c.Name + ": " + check.Name, Result: Result(check.Grade), Detail: engine.OneLine(check.Detail), Do: check.Do,
		})
	}
	if database, ok := examiner.(engine.OpenLoginLister); ok {
		found = append(found, checkGateLogins(ctx, c, database)...)
	}
	return found
}

// checkGateLogins warns of a login that makes the gate refuse clients. Before an upgrade, nothing else can.
func checkGateLogins(ctx context.Context, c config.Instance, database engine.OpenLoginLister) []Finding {
	if c.Gate.Listen == "" || c.Gate.ProxyProtocol {
		return nil
	}
	host, _ := resolver.SplitHostPort(cmp.Or(c.Spec().Advertise, c.Listen()))
	advertised, _ := resolver.FromContext(ctx).Lookup(ctx, host) // without any, all of the host's addresses count
	login, _ := routing.FindOpenLogin(ctx, database, advertised) // the engine's checks report a database that fails
	if login == nil {
		return nil
	}
	return []Finding{Finding{Check: c.Name + ": gate logins"}.withWarning(login.Name+" needs no password from this "+
		"host; while it is the primary, the gates refuse every user, even with a password, from addresses that lack this "+
		"login", login.Remedy)}
}

// FixFindings converts an instance's fixes, applied or planned in a dry run, to findings.
func FixFindings(instance string, all []engine.Fix, dry bool) []Finding {
	word := "fixed"
	if dry {
		word = "would fix"
	}
	var found []Finding
	for _, m := range all {
		f := Finding{Check: instance + ": " + word, Result: Good, Detail: m.What + ": " + m.How}
		if m.Err != nil {
			f.Check = instance + ": not fixed"
			f = f.withError(m.Err, strings.TrimSuffix(m.What+" by hand: "+m.How, ": "))
		}
		found = append(found, f)
	}
	return found
}

// partnerOf collects information on the partner's instance from the options, the epoch file and the partner's agent.
// checkPeers reports an unreachable agent.
func (h host) partnerOf(ctx context.Context, instance string, options Options) engine.Partner {
	p := engine.Partner{Self: h.config.Host}
	if file, known, err := h.store.Epoch(instance).Load(); err == nil && known {
		p.Pair = file.Name
		p.Host = file.Peer.Host
		p.Address = file.Peer.ServiceAddress
		who, err := identity.Open(h.config.TLS, identity.Host, nil)
		if err == nil && p.Host != "" && file.Peer.LinkAddress != "" {
			reply, _ := partner.Describe(ctx, file.Peer.LinkAddress, nil, who, identity.Named(identity.Host, p.Host), file.Pair)
			p.Description = reply.Text
		}
	}
	if address, ok := options.Partners[instance]; ok {
		p.Address = address
	} else if address := options.Partners[""]; address != "" {
		p.Address = address
	}
	return p
}
