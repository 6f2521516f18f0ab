//go:build !windows

package agentcmd

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
)

func TestFailedStartIsReverted(t *testing.T) {
	for _, c := range []struct{ enabled, active, want string }{
		{"disabled", "inactive", "stop disable database daemon-reload"},
		{"enabled", "failed", "stop database daemon-reload"},
		{"disabled", "active", "disable database daemon-reload"},
		{"", "", "database daemon-reload"},
	} {
		var calls []string // since the failure
		ctx, changes := engine.BeginUndo(t.Context())
		engine.RecordUndo(ctx, func(context.Context) error {
			calls = append(calls, "database")
			return nil
		})
		failure := enableAgent(ctx, func(_ context.Context, args string) (string, error) {
			verb, _, _ := strings.Cut(args, " ")
			if calls = append(calls, verb); verb == "enable" {
				calls = nil
				return "", errors.New("planted")
			}
			return map[string]string{"is-enabled": c.enabled, "is-active": c.active}[verb], nil
		})
		if err := changes.Revert(ctx); failure == nil || err != nil || strings.Join(calls, " ") != c.want {
			t.Errorf("%+v: got %v, then %v, %v", c, failure, calls, err)
		}
	}
}
