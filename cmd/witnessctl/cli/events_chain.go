package cli

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/witnessd/witnessd/cmd/witnessctl/output"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/protocol"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// This file checks the hash chain of exported events.

// maxEventLine is the maximum size of one exported event, in bytes.
const maxEventLine = 1 << 20

// chainHeads maps event sequence numbers to hashes saved from earlier runs.
type chainHeads map[uint64]protocol.ChainHash

// parseChainHeads parses the values of --head.
func parseChainHeads(saved []string) (chainHeads, error) {
	all := chainHeads{}
	for _, text := range saved {
		sequence, hash, _ := strings.Cut(text, ":")
		n, err := strconv.ParseUint(sequence, 10, 64)
		raw, bad := hex.DecodeString(hash)
		if err != nil || bad != nil || n == 0 || len(raw) != len(protocol.ChainHash{}) ||
			protocol.ChainHash(raw) == (protocol.ChainHash{}) {
			return nil, cmdline.UsageErrorf("--head %q is not SEQUENCE:HASH, as events verify prints it", text)
		}
		if other, there := all[n]; there && other != protocol.ChainHash(raw) {
			return nil, cmdline.UsageErrorf("two heads are given for event %d, and they differ", n)
		}
		all[n] = protocol.ChainHash(raw)
	}
	return all, nil
}

// verifiedChain checks the events of an export in order.
type verifiedChain struct {
	output.Verification

	Hash protocol.ChainHash // of the last event
}

// Text describes the result.
func (v verifiedChain) Text() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d events, %d to %d, are intact\n", v.Events, v.First, v.Last)
	if v.LastWithoutHash > 0 {
		fmt.Fprintf(&b, "BUT events %d to %d have no hash and cannot be verified; this is expected if they were "+
			"recorded before all nodes supported the hash chain\n", v.First, v.LastWithoutHash)
	}
	if v.FirstNotProven {
		fmt.Fprintf(&b, "but the content of event %d can be verified only with the preceding head: --head %d:HASH\n",
			v.First, v.First-1)
	}
	return b.String() + "head " + v.Head + "\n"
}

// verifyEvents checks the hash chain of an export, and that it contains the saved heads.
func verifyEvents(r io.Reader, saved chainHeads) (verifiedChain, error) {
	var v verifiedChain
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxEventLine)
	for lines.Scan() {
		if len(bytes.TrimSpace(lines.Bytes())) == 0 {
			continue
		}
		e := &witnessv1.Event{}
		if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(lines.Bytes(), e); err != nil {
			return v, fmt.Errorf("the line after event %d is not an event: %w", v.Last, err)
		}
		if err := v.checkEvent(e, saved); err != nil {
			return v, err
		}
	}
	if err := lines.Err(); err != nil {
		return v, fmt.Errorf("read the export: %w", err)
	}
	switch {
	case v.Events == 0:
		return v, errors.New("the export contains no events")
	case v.LastWithoutHash == v.Last:
		return v, fmt.Errorf("none of the events %d to %d has a hash, so they cannot be verified: they were recorded "+
			"before all nodes supported the hash chain, or the hashes were removed", v.First, v.Last)
	}
	for sequence := range saved {
		if sequence > v.Last || sequence+1 < v.First {
			return v, fmt.Errorf("event %d, named by --head, is not among events %d to %d: the export is truncated, or "+
				"covers another part of the history", sequence, v.First, v.Last)
		}
	}
	v.Head = fmt.Sprintf("%d:%x", v.Last, v.Hash)
	return v, nil
}

// checkEvent verifies the next event.
func (v *verifiedChain) checkEvent(e *witnessv1.Event, saved chainHeads) error {
	n := e.GetSequence()
	raw := e.GetHash()
	before := v.Hash
	known := true
	switch {
	case n == 0:
		return fmt.Errorf("the event after event %d has no sequence", v.Last)
	case v.Events == 0:
		v.First = n
		before, known = saved[n-1]
		known = known || n == 1 // the chain begins with zeroes
	case n <= v.Last:
		return fmt.Errorf("event %d comes after event %d: it is a duplicate, or out of order", n, v.Last)
	case n != v.Last+1:
		return fmt.Errorf("event %d comes after event %d: events are missing, or out of order; an export of one pair, or "+
			"by a user limited by labels, cannot be verified", n, v.Last)
	}
	v.Events++
	v.Last = n
	if len(raw) == 0 && before == (protocol.ChainHash{}) && saved[n] == (protocol.ChainHash{}) {
		v.LastWithoutHash = n
		return nil
	}
	if len(raw) != len(v.Hash) || protocol.ChainHash(raw) == (protocol.ChainHash{}) {
		return fmt.Errorf("event %d has no valid hash", n)
	}
	v.Hash = protocol.ChainHash(raw)
	v.FirstNotProven = v.FirstNotProven || !known
	if known && protocol.NextChainHash(before, chainLinkOf(e)) != v.Hash {
		return fmt.Errorf("event %d was modified, or does not follow event %d", n, n-1)
	}
	if head, ok := saved[n]; ok && head != v.Hash {
		return fmt.Errorf("the hash of event %d differs from --head: the history was rewritten", n)
	}
	return nil
}

// chainLinkOf returns the fields of an event that its hash covers.
func chainLinkOf(e *witnessv1.Event) protocol.ChainLink {
	return protocol.ChainLink{
		Sequence: e.GetSequence(), AtMs: e.GetAt().AsTime().UnixMilli(), Revision: e.GetRevision(), Epoch: e.GetEpoch(),
		BasedOn: e.GetBasedOn(), Kind: e.GetKind(), Pair: e.GetPair(), Host: e.GetHost(), Procedure: e.GetProcedure(),
		By: e.GetBy(), Call: e.GetCall(), From: e.GetFrom(), Request: e.GetRequest(), Outcome: e.GetOutcome(),
	}
}
