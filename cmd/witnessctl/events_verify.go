package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/proto/chain"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// maxEventLine bounds one event of an export.
const maxEventLine = 1 << 20

func (r *run) eventsVerify() *cobra.Command {
	var noted []string
	cmd := &cobra.Command{
		Use: "verify FILE", Short: "check that no event is missing or changed in an export",
		Long: `Check an export of all pairs' events, written by "witnessctl events -o json". Each event carries a hash over
itself and the event before it, so this finds every event that was removed, added, moved or changed. (The
texts cause and pair_name are not covered.) The witness keeps only 10,000 events: export again with --after
the last one, append to the same file, and verify the whole.

The hashes alone cannot show that the end was cut off, or that everything was rewritten. So store the head
hash that is printed somewhere else, out of reach of anybody who can change the export, and check it the next
time with --head.

The exit code is 1 if an event does not fit, if a head is not in the export, or if no event has a hash.`,
		Example: `  witnessctl events verify events.json
  witnessctl events verify events.json --head 1000:16be588a...`,
		Args: names("the FILE of the export"),
	}
	cmd.Flags().StringArrayVar(&noted, "head", nil, "`SEQUENCE:HASH` that was printed earlier (repeatable)")
	cmd.RunE = r.does(func(_ context.Context, args []string) error {
		heads, err := parseHeads(noted)
		if err != nil {
			return err
		}
		f, err := os.Open(args[0])
		if err != nil {
			return fmt.Errorf("open the export: %w", err)
		}
		defer f.Close()
		v, err := verifyEvents(f, heads)
		if err != nil {
			return err
		}
		return r.showValue(v, func(view.View) string { return v.text() })
	})
	return cmd
}

// heads are hashes that somebody has noted down, by the sequence of their events.
type heads map[uint64]chain.Hash

func parseHeads(noted []string) (heads, error) {
	all := heads{}
	for _, text := range noted {
		sequence, hash, _ := strings.Cut(text, ":")
		n, err := strconv.ParseUint(sequence, 10, 64)
		raw, bad := hex.DecodeString(hash)
		if err != nil || bad != nil || n == 0 || len(raw) != len(chain.Hash{}) || chain.Hash(raw) == (chain.Hash{}) {
			return nil, usagef("--head %q is not SEQUENCE:HASH, as events verify prints it", text)
		}
		if other, there := all[n]; there && other != chain.Hash(raw) {
			return nil, usagef("two heads are given for event %d, and they differ", n)
		}
		all[n] = chain.Hash(raw)
	}
	return all, nil
}

// verified is what was found of an export.
type verified struct {
	Events int    `json:"events"`
	First  uint64 `json:"first"`
	Last   uint64 `json:"last"`
	// Bare is the last of the events, from the first on, that have no hash; zero: all have one.
	Bare uint64 `json:"last_without_hash,omitempty"`
	// Loose says that only the place of the first event is proven, not what it says: the hash before it is not known.
	Loose bool   `json:"first_not_proven,omitempty"`
	Head  string `json:"head"`

	head chain.Hash
}

func (v verified) text() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d events, %d to %d, are whole\n", v.Events, v.First, v.Last)
	if v.Bare > 0 {
		fmt.Fprintf(&b, "BUT events %d to %d have no hash, and nothing proves them: so it is with what was recorded before "+
			"every node knew of the chain\n", v.First, v.Bare)
	}
	if v.Loose {
		fmt.Fprintf(&b, "but what event %d says is proven only with the head before it: --head %d:HASH\n", v.First, v.First-1)
	}
	return b.String() + "head " + v.Head + "\n"
}

// verifyEvents follows the chain, and looks for the heads in it.
func verifyEvents(r io.Reader, noted heads) (verified, error) {
	var v verified
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxEventLine)
	for lines.Scan() {
		if len(bytes.TrimSpace(lines.Bytes())) == 0 {
			continue
		}
		e := &witnessv1.Event{}
		if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(lines.Bytes(), e); err != nil {
			return v, fmt.Errorf("line after event %d is no event: %w", v.Last, err)
		}
		if err := v.add(e, noted); err != nil {
			return v, err
		}
	}
	if err := lines.Err(); err != nil {
		return v, fmt.Errorf("read the export: %w", err)
	}
	switch {
	case v.Events == 0:
		return v, errors.New("the export holds no event")
	case v.Bare == v.Last:
		return v, fmt.Errorf("none of the events %d to %d has a hash, so nothing proves them: they were recorded before "+
			"every node knew of the chain, or the hashes were removed", v.First, v.Last)
	}
	for sequence := range noted {
		if sequence > v.Last || sequence+1 < v.First {
			return v, fmt.Errorf("event %d, of which the head was noted down, is not among events %d to %d: the export was "+
				"cut, or is another part of the history", sequence, v.First, v.Last)
		}
	}
	v.Head = fmt.Sprintf("%d:%x", v.Last, v.head)
	return v, nil
}

// add checks the next event.
func (v *verified) add(e *witnessv1.Event, noted heads) error {
	n, raw := e.GetSequence(), e.GetHash()
	before, known := v.head, true
	switch {
	case n == 0:
		return fmt.Errorf("the event after event %d has no sequence", v.Last)
	case v.Events == 0:
		v.First = n
		before, known = noted[n-1]
		known = known || n == 1 // the chain begins with zeroes
	case n <= v.Last:
		return fmt.Errorf("event %d comes after event %d: it is there twice, or out of order", n, v.Last)
	case n != v.Last+1:
		return fmt.Errorf("event %d comes after event %d: events are missing, or out of order; an export of one pair, or "+
			"by a user limited by labels, cannot be verified", n, v.Last)
	}
	v.Events++
	v.Last = n
	if len(raw) == 0 && before == (chain.Hash{}) && noted[n] == (chain.Hash{}) {
		v.Bare = n
		return nil
	}
	if len(raw) != len(v.head) || chain.Hash(raw) == (chain.Hash{}) {
		return fmt.Errorf("event %d has no whole hash", n)
	}
	v.head = chain.Hash(raw)
	v.Loose = v.Loose || !known
	if known && chain.Next(before, linkOf(e)) != v.head {
		return fmt.Errorf("event %d is not what was recorded, or does not follow event %d", n, n-1)
	}
	if head, ok := noted[n]; ok && head != v.head {
		return fmt.Errorf("event %d has not the hash that was noted down: the history was written anew", n)
	}
	return nil
}

func linkOf(e *witnessv1.Event) chain.Link {
	return chain.Link{
		Sequence: e.GetSequence(), AtMs: e.GetAt().AsTime().UnixMilli(), Revision: e.GetRevision(), Epoch: e.GetEpoch(),
		BasedOn: e.GetBasedOn(), Kind: e.GetKind(), Pair: e.GetPair(), Host: e.GetHost(), Procedure: e.GetProcedure(),
		By: e.GetBy(), Call: e.GetCall(), From: e.GetFrom(), Request: e.GetRequest(), Outcome: e.GetOutcome(),
	}
}
