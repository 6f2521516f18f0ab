package doctor

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/dial"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/proto/identity"
)

// greetTime is how long a node or a partner has for a handshake and an answer.
const greetTime = 3 * time.Second

// checkOthers looks whether the witness and the partners answer this host, by the certificate that the next start of
// the agent would have.
func (h host) checkOthers(ctx context.Context) []Finding {
	who, err := identity.Open(h.config.TLS, identity.Host, nil)
	if err != nil {
		who = nil // checkCertificate says why
	}
	found := h.checkNodes(ctx, who)
	partners := h.partnersOnFile()
	for _, host := range slices.Sorted(maps.Keys(partners)) {
		address := partners[host]
		found = append(found,
			checkOther(ctx, "partner "+host+", "+address, address, who, identity.Named(identity.Host, host)))
	}
	return found
}

// partnersOnFile are the link addresses of partner hosts as the epoch files know them.
func (h host) partnersOnFile() map[string]string {
	partners := map[string]string{}
	for _, i := range h.config.Instances {
		file, known, err := h.memory.Epoch(i.Name).Load()
		if err == nil && known && file.Peer.Host != "" && file.Peer.LinkAddress != "" {
			partners[file.Peer.Host] = file.Peer.LinkAddress
		}
	}
	return partners
}

// checkOther greets who is at an address. One that is not reached may be down, which the others make up for; one that
// does not come to terms with this host is not going to.
func checkOther(ctx context.Context, what, address string, who *identity.Keeper, accept identity.Accept) Finding {
	f := Finding{Check: what, Result: Good}
	ctx, cancel := context.WithTimeout(ctx, greetTime)
	defer cancel()
	if who == nil {
		conn, err := dial.Context(ctx, "tcp", address)
		if err != nil {
			return f.weak(engine.OneLine(err.Error()), startIt)
		}
		_ = conn.Close()
		return f.weak("accepts connections; more cannot be tried without a certificate", "see certificate")
	}
	serves, do, err := link.Greet(ctx, address, nil, who, accept)
	switch {
	case do != "":
		return f.bad(err, do)
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return f.weak("no answer within "+greetTime.String(), startIt)
	case err != nil:
		return f.weak(engine.OneLine(err.Error()), startIt)
	case !serves && link.IsNoMember(ctx, address, who):
		return f.weak("answers, but is not a member of the witness: it was removed, or waits for node add", replaceIt)
	case !serves:
		return f.weak("answers, and knows of no leader", "bring back nodes until a majority is up: witnessctl status")
	}
	f.Detail = "answers, and takes this host's certificate"
	return f
}

const (
	startIt   = "start it, or check firewalls and DNS in between"
	replaceIt = "if it was removed, stop it and take it out of witness.endpoints"
)
