//go:build linux

package sqlconn

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
)

// relayEventLimit is how many events one query returns. A relay log file may have millions.
const relayEventLimit = 1000

// RelayHistory returns the transactions that begin in one file of the relay log.
func (s *Session) RelayHistory(ctx context.Context, file string) (binlog.History, error) {
	history := binlog.History{}
	for offset := uint64(0); ; {
		events, err := s.Query(ctx, "show relaylog events in ? from ? limit ?", file, offset, relayEventLimit)
		if err != nil {
			return nil, fmt.Errorf("list the events in %s: %w", file, err)
		}
		if len(events) == 0 {
			return nil, fmt.Errorf("the server lists no events in %s", file)
		}
		for _, event := range events {
			if event["event_type"] != "Gtid" {
				continue
			}
			_, text, _ := strings.Cut(event["info"], "GTID ") // as in "BEGIN GTID 0-1-2 cid=3"
			text, _, _ = strings.Cut(text, " ")
			at, err := binlog.ParsePosition(text)
			if err != nil || len(at) == 0 {
				return nil, fmt.Errorf("%s has an event without a valid GTID: %q", file, event["info"])
			}
			history = history.With(at)
		}
		if len(events) < relayEventLimit {
			return history, nil
		}
		if offset, err = strconv.ParseUint(events[len(events)-1]["pos"], 10, 64); err != nil {
			return nil, fmt.Errorf("list the events in %s: %w", file, err)
		}
	}
}
