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

// greetTime bounds the handshake and the response of a node or a partner.
const greetTime = 3 * time.Second

// checkOthers checks that the witness and the partners accept the certificate that the agent would use at its next
// start.
func (h host) checkOthers(ctx context.Context) []Finding {
	who, err := identity.Open(h.config.TLS, identity.Host, nil)
	if err != nil {
		who = nil // checkCertificate reports the error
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

// partnersOnFile returns the partners' link addresses from the epoch files, by host.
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

// checkOther contacts one peer. An unreachable peer is a warning, because it may be down temporarily. A failed
// handshake is an error, because it will not fix itself.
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
		return f.weak("accepts connections; further checks need a certificate", "see certificate")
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
		return f.weak("answers, but has no leader", "bring back nodes until a majority is up: witnessctl status")
	}
	f.Detail = "answers and accepts this host's certificate"
	return f
}

const (
	startIt   = "start it, or check firewalls and DNS in between"
	replaceIt = "if it was removed, stop it and delete it from witness.endpoints"
)
