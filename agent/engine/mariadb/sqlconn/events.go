//go:build linux

package sqlconn

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"strings"
)

// event identifies a scheduled event.
type event struct{ schema, name string }

// listEvents returns the rows of all events.
func (s *Session) listEvents(ctx context.Context) (map[event]Row, error) {
	rows, err := s.Query(ctx, `select event_schema, event_name, definer, status, character_set_client, collation_connection
		from information_schema.events`)
	if err != nil {
		return nil, fmt.Errorf("list the events: %w", err)
	}
	found := map[event]Row{}
	for _, one := range rows {
		found[event{one["event_schema"], one["event_name"]}] = one
	}
	return found, nil
}

// queryEvents returns the events that a statement lists by event_schema and event_name.
func (s *Session) queryEvents(ctx context.Context, text string) (map[event]bool, error) {
	rows, err := s.Query(ctx, text)
	found := map[event]bool{}
	for _, one := range rows {
		found[event{one["event_schema"], one["event_name"]}] = true
	}
	return found, err
}

// recordedEvents returns the events that the last primary recorded as disabled. prefix may set variables.
func (s *Session) recordedEvents(ctx context.Context, prefix string) (map[event]bool, error) {
	found, err := s.queryEvents(ctx, prefix+"select event_schema, event_name from "+Schema+".events_off")
	if HasCode(err, CodeNoTable) {
		return nil, nil
	}
	return found, err
}

// compareEvents returns the events that do not run on a primary, and those that are recorded as such. mysql.event is
// much cheaper to read than information_schema.
func (s *Session) compareEvents(ctx context.Context, prefix string) (off, recorded map[event]bool, err error) {
	off, err = s.queryEvents(ctx,
		prefix+"select db as event_schema, name as event_name from mysql.event where status <> 'ENABLED'")
	if err != nil {
		return nil, nil, fmt.Errorf("list the disabled events: %w", err)
	}
	recorded, err = s.recordedEvents(ctx, prefix)
	return off, recorded, err
}

// AreEventsRecorded reports whether RecordEvents would change nothing. It waits for no lock.
func (s *Session) AreEventsRecorded(ctx context.Context) (bool, error) {
	off, recorded, err := s.compareEvents(ctx, noLockWait)
	return err == nil && maps.Equal(off, recorded), err
}

// RecordEvents records the currently disabled events for the next primary.
func (s *Session) RecordEvents(ctx context.Context) error {
	const prefix = "set statement lock_wait_timeout = 1, innodb_lock_wait_timeout = 1 for "
	off, recorded, err := s.compareEvents(ctx, prefix)
	if err != nil {
		return err
	}
	for one := range off {
		if recorded[one] {
			continue
		}
		if err := s.Exec(ctx, prefix+"replace into "+Schema+".events_off values (?, ?)", one.schema, one.name); err != nil {
			return err
		}
	}
	for one := range recorded {
		if off[one] {
			continue
		}
		err := s.Exec(ctx, prefix+"delete from "+Schema+".events_off where event_schema = ? and event_name = ?",
			one.schema, one.name)
		if err != nil {
			return err
		}
	}
	return nil
}

// ErrMayRepeat means that an event may be enabled here although it was disabled at the last primary.
var ErrMayRepeat = errors.New("the event scheduler stays off")

// AlignEvents gives each event the state that it had at the last primary. That includes events that came with a clone:
// they are enabled here, even if they were to run once and have run. Nothing is logged, so at the mirror they stay off.
func (s *Session) AlignEvents(ctx context.Context) (failed error) {
	all, err := s.listEvents(ctx)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrMayRepeat, err)
	}
	recorded, err := s.recordedEvents(ctx, "")
	if err != nil {
		return fmt.Errorf("%w: %w", ErrMayRepeat, err)
	}
	for one, found := range all {
		off := recorded[one]
		switch {
		case off && found["status"] != "DISABLED":
			if err := s.alterEvent(ctx, one, found, "disable"); err != nil {
				return fmt.Errorf("%w: %w", ErrMayRepeat, err)
			}
		case !off && found["status"] == "SLAVESIDE_DISABLED":
			failed = errors.Join(failed, s.alterEvent(ctx, one, found, "enable"))
		}
	}
	return failed
}

// alterEvent changes only an event's state. ALTER EVENT also stores the session's account and character set, so the
// statement runs with the event's own.
func (s *Session) alterEvent(ctx context.Context, one event, found Row, state string) error {
	user, host, _ := strings.CutLast(found["definer"], "@")
	definer := QuoteName(user)
	if host != "" { // A role has none.
		definer += "@" + QuoteName(host)
	}
	charset := found["character_set_client"]
	encoded, err := s.QueryRow(ctx, "select hex(convert(? using "+QuoteName(charset)+")) as text",
		"alter definer = "+definer+" event "+QuoteName(one.schema)+"."+QuoteName(one.name)+" "+state)
	if err != nil {
		return err
	}
	statement, err := hex.DecodeString(encoded["text"])
	if err != nil {
		return err
	}
	if err := s.Exec(ctx, "set session sql_log_bin = 0, character_set_client = ?, collation_connection = ?", charset,
		found["collation_connection"]); err != nil {
		return err
	}
	return errors.Join(s.ExecAll(ctx, string(statement)), s.ExecAll(ctx, "set session sql_log_bin = 1, names utf8mb4"))
}
