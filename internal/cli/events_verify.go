package cli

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

	"github.com/witnessd/witnessd/cmd/witnessctl/output"
	"github.com/witnessd/witnessd/internal/cli/usage"
	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/proto/chain"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// maxEventLine is the maximum size of one exported event, in bytes.
const maxEventLine = 1 << 20

func (r *runner) eventsVerify() *cobra.Command {
	var saved []string
	cmd := &cobra.Command{
		Use: "verify FILE", Short: "verify the hash chain of exported events",
		Long: `Verify an export of all pairs' events, written by "witnessctl events -o json". Each event carries a hash
of itself and the previous event, so any removed, added, reordered or modified event is detected. The fields
cause and pair_name are not covered. The witness keeps only 10,000 events: export regularly with --after,
append to the same file, and verify the whole file.

The hashes alone cannot reveal a truncated or completely rewritten export. Store the printed head hash out of
reach of anyone who can modify the export, and pass it with --head next time.

The exit code is 1 if the chain is broken, a head is not in the export, or no event has a hash.`,
		Example: `  witnessctl events verify events.json
  witnessctl events verify events.json --head 1000:16be588a...`,
		Args: exactArgs("the FILE of the export"),
	}
	cmd.Flags().StringArrayVar(&saved, "head", nil, "head (`SEQUENCE:HASH`) printed by an earlier run (repeatable)")
	cmd.RunE = r.runE(func(_ context.Context, args []string) error {
		heads, err := parseHeads(saved)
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
		return r.printValue(v.Verification, func(view.View) string { return v.text() })
	})
	return cmd
}

// heads maps event sequence numbers to hashes saved from earlier runs.
type heads map[uint64]chain.Hash

func parseHeads(saved []string) (heads, error) {
	all := heads{}
	for _, text := range saved {
		sequence, hash, _ := strings.Cut(text, ":")
		n, err := strconv.ParseUint(sequence, 10, 64)
		raw, bad := hex.DecodeString(hash)
		if err != nil || bad != nil || n == 0 || len(raw) != len(chain.Hash{}) || chain.Hash(raw) == (chain.Hash{}) {
			return nil, usage.Errorf("--head %q is not SEQUENCE:HASH, as events verify prints it", text)
		}
		if other, there := all[n]; there && other != chain.Hash(raw) {
			return nil, usage.Errorf("two heads are given for event %d, and they differ", n)
		}
		all[n] = chain.Hash(raw)
	}
	return all, nil
}

// chainVerifier checks the events of an export in order.
type chainVerifier struct {
	output.Verification

	head chain.Hash
}

func (v chainVerifier) text() string {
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
func verifyEvents(r io.Reader, saved heads) (chainVerifier, error) {
	var v chainVerifier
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
	v.Head = fmt.Sprintf("%d:%x", v.Last, v.head)
	return v, nil
}

// checkEvent verifies the next event.
func (v *chainVerifier) checkEvent(e *witnessv1.Event, saved heads) error {
	n, raw := e.GetSequence(), e.GetHash()
	before, known := v.head, true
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
	if len(raw) == 0 && before == (chain.Hash{}) && saved[n] == (chain.Hash{}) {
		v.LastWithoutHash = n
		return nil
	}
	if len(raw) != len(v.head) || chain.Hash(raw) == (chain.Hash{}) {
		return fmt.Errorf("event %d has no valid hash", n)
	}
	v.head = chain.Hash(raw)
	v.FirstNotProven = v.FirstNotProven || !known
	if known && chain.Next(before, linkOf(e)) != v.head {
		return fmt.Errorf("event %d was modified, or does not follow event %d", n, n-1)
	}
	if head, ok := saved[n]; ok && head != v.head {
		return fmt.Errorf("the hash of event %d differs from --head: the history was rewritten", n)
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
