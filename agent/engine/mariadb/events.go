//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A mirror marks every replicated event as disabled, whatever its state on the primary, and a promotion does not
// change that. The primary's engine therefore records the disabled events in a table, and the next primary
// enables the rest.

// event identifies a scheduled event.
type event struct{ schema, name string }

// What a new primary has yet to do for scheduled events.
const (
	eventsAll       = "all"       // give each event the state that it had at the last primary, and start the scheduler
	eventsScheduler = "scheduler" // only start the scheduler: this host was the last primary
)

// events returns the rows of all events.
func (s *session) events(ctx context.Context) (map[event]row, error) {
	rows, err := s.query(ctx, `select event_schema, event_name, definer, status, character_set_client, collation_connection
		from information_schema.events`)
	if err != nil {
		return nil, fmt.Errorf("list the events: %w", err)
	}
	found := map[event]row{}
	for _, one := range rows {
		found[event{one["event_schema"], one["event_name"]}] = one
	}
	return found, nil
}

// notedEvents returns the events that the last primary recorded as disabled.
func (s *session) notedEvents(ctx context.Context) ([]event, error) {
	rows, err := s.query(ctx, "select event_schema, event_name from "+schema+".events_off")
	if hasCode(err, codeNoTable) {
		return nil, nil
	}
	var found []event
	for _, one := range rows {
		found = append(found, event{one["event_schema"], one["event_name"]})
	}
	return found, err
}

// noteEvents records the currently disabled events for the next primary.
func (s *session) noteEvents(ctx context.Context) error {
	off, err := s.events(ctx)
	if err != nil {
		return err
	}
	maps.DeleteFunc(off, func(_ event, found row) bool { return found["status"] != "DISABLED" })
	noted, err := s.notedEvents(ctx)
	if err != nil {
		return err
	}
	for _, one := range noted {
		if _, still := off[one]; !still {
			err = errors.Join(err, s.exec(ctx, "delete from "+schema+".events_off where event_schema = ? and event_name = ?",
				one.schema, one.name))
		}
	}
	for one := range off {
		if !slices.Contains(noted, one) {
			err = errors.Join(err, s.exec(ctx, "insert into "+schema+".events_off values (?, ?)", one.schema, one.name))
		}
	}
	return err
}

// restoreEvents lets scheduled events run on a new primary, if the administrator wants that.
func (e *Engine) restoreEvents(ctx context.Context, s *session) error {
	due := e.readNote().Events
	if due == "" {
		return nil
	}
	var failed error
	if due == eventsAll {
		failed = s.alignEvents(ctx)
	}
	if errors.Is(failed, errMayRepeat) {
		return failed
	}
	wanted, err := e.adminEvents(ctx)
	if err == nil && wanted {
		err = s.do(ctx, "set global event_scheduler = on")
	}
	if err = errors.Join(failed, err); err != nil {
		return err
	}
	return e.writeNote(func(n *note) { n.Events = "" })
}

// errMayRepeat means that an event may be enabled here although it was disabled at the last primary.
var errMayRepeat = errors.New("the event scheduler stays off")

// alignEvents gives each event the state that it had at the last primary. That includes events that came with a clone:
// they are enabled here, even if they were to run once and have run. Nothing is logged, so at the mirror they stay off.
func (s *session) alignEvents(ctx context.Context) (failed error) {
	all, err := s.events(ctx)
	if err != nil {
		return fmt.Errorf("%w: %w", errMayRepeat, err)
	}
	noted, err := s.notedEvents(ctx)
	if err != nil {
		return fmt.Errorf("%w: %w", errMayRepeat, err)
	}
	for one, found := range all {
		switch off := slices.Contains(noted, one); {
		case off && found["status"] != "DISABLED":
			if err := s.alterEvent(ctx, one, found, "disable"); err != nil {
				return fmt.Errorf("%w: %w", errMayRepeat, err)
			}
		case !off && found["status"] == "SLAVESIDE_DISABLED":
			failed = errors.Join(failed, s.alterEvent(ctx, one, found, "enable"))
		}
	}
	return failed
}

// alterEvent changes only an event's state. ALTER EVENT also stores the session's account and character set, so the
// statement runs with the event's own.
func (s *session) alterEvent(ctx context.Context, one event, found row, state string) error {
	user, host := found["definer"], ""
	if at := strings.LastIndexByte(user, '@'); at >= 0 {
		user, host = user[:at], user[at+1:]
	}
	definer := quoteName(user)
	if host != "" { // A role has none.
		definer += "@" + quoteName(host)
	}
	charset := found["character_set_client"]
	encoded, err := s.one(ctx, "select hex(convert(? using "+quoteName(charset)+")) as text",
		"alter definer = "+definer+" event "+quoteName(one.schema)+"."+quoteName(one.name)+" "+state)
	if err != nil {
		return err
	}
	statement, err := hex.DecodeString(encoded["text"])
	if err != nil {
		return err
	}
	if err := s.exec(ctx, "set session sql_log_bin = 0, character_set_client = ?, collation_connection = ?", charset,
		found["collation_connection"]); err != nil {
		return err
	}
	return errors.Join(s.do(ctx, string(statement)), s.do(ctx, "set session sql_log_bin = 1, names utf8mb4"))
}

// quoteName quotes an SQL identifier.
func quoteName(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }

// adminEvents reports whether the administrator has enabled the event scheduler. The agent's option file is read last
// and always disables it, so the preceding value counts.
func (e *Engine) adminEvents(ctx context.Context) (bool, error) {
	text, err := e.adminOptions(ctx)
	return eventsBefore(text), err
}

func eventsBefore(options string) bool {
	value, before := "", ""
	for line := range strings.Lines(options) {
		for name, set := range settingsOf(line) {
			if name == "event_scheduler" {
				before, value = value, cmp.Or(set, "ON") // The bare option means ON.
			}
		}
	}
	if value != "OFF" { // The agent's file is not among them.
		before = value
	}
	return sameValue(strings.ToUpper(before), "ON") || strings.EqualFold(before, "true")
}
