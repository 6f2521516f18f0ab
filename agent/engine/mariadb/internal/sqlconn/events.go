//go:build linux

package sqlconn

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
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

// recordedEvents returns the events that the last primary recorded as disabled.
func (s *Session) recordedEvents(ctx context.Context) ([]event, error) {
	rows, err := s.Query(ctx, "select event_schema, event_name from "+Schema+".events_off")
	if HasCode(err, CodeNoTable) {
		return nil, nil
	}
	var found []event
	for _, one := range rows {
		found = append(found, event{one["event_schema"], one["event_name"]})
	}
	return found, err
}

// RecordEvents records the currently disabled events for the next primary.
func (s *Session) RecordEvents(ctx context.Context) error {
	off, err := s.listEvents(ctx)
	if err != nil {
		return err
	}
	maps.DeleteFunc(off, func(_ event, found Row) bool { return found["status"] != "DISABLED" })
	noted, err := s.recordedEvents(ctx)
	if err != nil {
		return err
	}
	for _, one := range noted {
		if _, still := off[one]; !still {
			err = errors.Join(err, s.Exec(ctx, "delete from "+Schema+".events_off where event_schema = ? and event_name = ?",
				one.schema, one.name))
		}
	}
	for one := range off {
		if !slices.Contains(noted, one) {
			err = errors.Join(err, s.Exec(ctx, "insert into "+Schema+".events_off values (?, ?)", one.schema, one.name))
		}
	}
	return err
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
	noted, err := s.recordedEvents(ctx)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrMayRepeat, err)
	}
	for one, found := range all {
		switch off := slices.Contains(noted, one); {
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
