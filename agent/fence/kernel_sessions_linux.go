package fence

import (
	"encoding/binary"
	"fmt"
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/sys/socket"
)

const sessionsPrefix4, sessionsPrefix6 = withheldPrefix + "ip4_", withheldPrefix + "ip6_"

// sessionFamilies names the two sets that hold the address and port of each client whose answers are withheld.
func sessionFamilies(s Service) []family {
	suffix := fmt.Sprintf("%d_%s", s.Port, s.Name)
	return ipFamilies(sessionsPrefix4+suffix, sessionsPrefix6+suffix)
}

// writeSessionSets creates the sets of withheld sessions, or keeps them with their elements.
func (w *writer) writeSessionSets(in content, s Service) (names []string, err error) {
	for _, f := range sessionFamilies(s) {
		key, err := nftables.ConcatSetType(f.address, nftables.TypeInetService)
		if err != nil {
			return nil, err
		}
		if err := w.addSet(w.timedSet(f.set, key), in); err != nil {
			return nil, err
		}
		names = append(names, f.set)
	}
	return names, nil
}

// writeSessionRules must precede the partner's exemption, because clients run on its host too.
func (w *writer) writeSessionRules(out *nftables.Chain, s Service) {
	for _, f := range sessionFamilies(s) {
		isWithheld := []expr.Any{&expr.Lookup{SourceRegister: peerRegister, SetName: f.set}}
		for range lookups {
			w.addRule(out, f.loadPeer(f.to, toPort), isWithheld, jumpTo(&nftables.Chain{Name: withholdChain}))
		}
	}
}

func (r *netRules) listWithheldSessions(s Service) (lease.Sessions, error) {
	found := lease.Sessions{}
	err := r.withConn(func() error {
		for _, f := range sessionFamilies(s) {
			elements, err := r.conn.GetSetElements(r.portSet(f.set))
			if err != nil {
				return fmt.Errorf("read the set %s: %w", f.set, err)
			}
			for _, e := range elements {
				address, _ := netip.AddrFromSlice(e.Key[:f.size])
				found[lease.Session{Addr: address, Port: binary.BigEndian.Uint16(e.Key[f.size:])}] = struct{}{}
			}
		}
		return nil
	})
	return found, err
}

func (r *netRules) withholdSessions(s Service, withheld, discarded lease.Sessions) (lease.Sessions, error) {
	kernel, err := socket.OpenDiag(r.netns)
	if err != nil {
		return nil, err
	}
	defer kernel.Close()
	sockets, err := kernel.List(s.Port) // They have the addresses of the sessions that the database shows by host name.
	if err != nil {
		return nil, err
	}
	families := sessionFamilies(s)
	changes := []element{{set: families[0].set, remove: true}, {set: families[1].set, remove: true}}
	remaining := lease.Sessions{}
	for _, socket := range sockets {
		client := socket.Remote
		switch {
		case discarded.Contains(client):
			if kernel.Destroy(socket) == nil {
				continue
			}
			remaining[lease.Session{Addr: client.Addr(), Port: client.Port()}] = struct{}{}
		case !withheld.Contains(client):
			continue
		}
		set := families[0].set
		if client.Addr().Is6() {
			set = families[1].set
		}
		key := binary.BigEndian.AppendUint16(client.Addr().AsSlice(), client.Port())
		changes = append(changes, element{set: set, key: append(key, 0, 0)}) // each part is padded to four bytes
	}
	err = r.changeElements(changes)
	if isNotFound(err) {
		err = fmt.Errorf("%w (%w)", errLost, err)
	}
	return remaining, err
}
