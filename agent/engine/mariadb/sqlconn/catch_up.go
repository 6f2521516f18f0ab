//go:build linux

package sqlconn

import (
	"context"
	"fmt"
	"strconv"
)

// A mirror flags a catch-up with a value of sync_relay_log_info, which has no effect on replication by GTID. Unlike a
// lock, a variable outlives the agent's session, and unlike a row it needs no commit.
const (
	catchUpVariable = "sync_relay_log_info"
	catchUpValue    = "10001" // The default is 10000.
	catchUpColumn   = "@@global." + catchUpVariable + " = " + catchUpValue + " as catching_up"
)

// IsCatchingUp reports whether a mirror has flagged that it may acknowledge commits which are not on its disk yet.
func (s *Session) IsCatchingUp(ctx context.Context) (bool, error) {
	found, err := s.QueryRow(ctx, "select "+catchUpColumn)
	return found["catching_up"] != "0", err
}

// SetCatchingUp sets or clears that flag.
func (s *Session) SetCatchingUp(ctx context.Context, catchingUp bool) error {
	if was, err := s.IsCatchingUp(ctx); err != nil || was == catchingUp {
		return err
	}
	value := "default"
	if catchingUp {
		value = catchUpValue
	}
	return s.ExecAll(ctx, "set global "+catchUpVariable+" = "+value)
}

// SentAcknowledgments counts a mirror's acknowledgments. The primary requests one only for a commit that waits.
func (s *Session) SentAcknowledgments(ctx context.Context) (uint64, error) {
	found, err := s.QueryRow(ctx, "show global status like 'Rpl_semi_sync_slave_send_ack'")
	if err != nil {
		return 0, fmt.Errorf("count the mirror's acknowledgments: %w", err)
	}
	return strconv.ParseUint(found["value"], 10, 64)
}
