package vip

import (
	"encoding/binary"
	"net/netip"
	"testing"
)

// TestOneRoundPassesConnectionTracking: it drops a packet if either number is ahead of the connection's.
func TestOneRoundPassesConnectionTracking(t *testing.T) {
	c := Connection{netip.MustParseAddrPort("10.0.0.9:5432"), netip.MustParseAddrPort("10.0.0.1:40000")}
	for _, numbers := range [][2]uint32{{1e9, 1e9}, {1e9, 3e9}, {3e9, 1e9}, {3e9, 3e9}} {
		passes := false
		for round := range 4 {
			header := encodeACK(c, round)
			sequence, ack := binary.BigEndian.Uint32(header[4:]), binary.BigEndian.Uint32(header[8:])
			passes = passes || int32(sequence-numbers[0]) < 0 && int32(ack-numbers[1]) < 0
		}
		if !passes {
			t.Errorf("no round is behind %v", numbers)
		}
	}
}
