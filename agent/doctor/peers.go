package doctor

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/certificate"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/sys/socket"
)

// peerTimeout bounds the handshake and the response of a node or a partner.
const peerTimeout = 3 * time.Second

// listAddresses returns the addresses (host:port) of nodes and database hosts that the checks will look up.
func (h host) listAddresses(options Options) []string {
	known, _ := link.LoadKnownNodes(link.KnownNodesFile(h.config.StateDir)) // checkNodes reports the error
	all := slices.Concat(h.config.Witness.Endpoints, known.Learned, []string{h.config.Link.Advertise})
	all = slices.AppendSeq(all, maps.Values(h.partnersOnFile()))
	all = slices.AppendSeq(all, maps.Values(options.Partners))
	for _, i := range h.config.Instances {
		file, _, _ := h.store.Epoch(i.Name).Load() // checkEpochFiles reports the error
		all = append(all, i.Listen(), file.Peer.ServiceAddress)
	}
	return all
}

// checkPeers checks that the witness and the partners accept the certificate that the agent would use at its next
// start.
func (h host) checkPeers(ctx context.Context) []Finding {
	who, err := certificate.OpenIdentity(h.config, nil)
	if err != nil {
		who = nil // checkCertificate reports the error
	}
	found := h.checkNodes(ctx, who)
	partners := h.partnersOnFile()
	for _, host := range slices.Sorted(maps.Keys(partners)) {
		address := partners[host]
		found = append(found,
			checkPeer(ctx, "partner "+host+", "+address, address, who, identity.Named(identity.Host, host)))
	}
	return found
}

// partnersOnFile returns the partners' link addresses from the epoch files, by host. With replicas, any host of
// the pair may become the partner.
func (h host) partnersOnFile() map[string]string {
	partners := map[string]string{}
	for _, i := range h.config.Instances {
		file, known, err := h.store.Epoch(i.Name).Load()
		if err == nil && known && file.Peer.Host != "" && file.Peer.LinkAddress != "" {
			partners[file.Peer.Host] = file.Peer.LinkAddress
		}
		for _, other := range file.Hosts.All() {
			if other.Host != h.config.Host && other.LinkAddress != "" {
				partners[other.Host] = other.LinkAddress
			}
		}
	}
	return partners
}

// checkPeer contacts one peer. An unreachable peer is a warning, because it may be down temporarily. A failed
// handshake is an error, because it will not fix itself.
func checkPeer(ctx context.Context, what, address string, who *identity.Keeper, accept identity.Accept) Finding {
	f := Finding{Check: what, Result: Good}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	if who == nil {
		conn, err := socket.Dial(ctx, "tcp", address)
		if err != nil {
			return f.withWarning(engine.OneLine(err.Error()), remedyStart)
		}
		_ = conn.Close()
		return f.withWarning("accepts connections; cannot check further without a certificate", "see certificate")
	}
	serves, do, err := link.CheckTLS(ctx, address, nil, who, accept)
	switch {
	case do != "":
		return f.withError(err, do)
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return f.withWarning("no answer within "+peerTimeout.String(), remedyStart)
	case err != nil:
		return f.withWarning(engine.OneLine(err.Error()), remedyStart)
	case !serves && link.IsNoMember(ctx, address, who):
		return f.withWarning("answers, but is not a member of the witness: it was removed, or waits for node add",
			remedyRemove)
	case !serves:
		return f.withWarning("answers, but has no leader", "bring back nodes until a majority is up: witnessctl status")
	}
	f.Detail = "answers and accepts this host's certificate"
	return f
}

const (
	remedyStart  = "start it, or check firewalls and DNS in between"
	remedyRemove = "if it was removed, stop it and delete it from witness.endpoints"
)
