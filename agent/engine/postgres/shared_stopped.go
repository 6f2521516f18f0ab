//go:build linux

package postgres

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/owner"
)

// takeBack changes what was set for both hosts, and is to be otherwise now, in the files of a server that does not run:
// it may be why the server does not start. What is new is for a server that can check it.
func (s *sharing) takeBack(ctx context.Context, want engine.Shared) error {
	e := s.engine
	return e.call(ctx, "take back settings", func(ctx context.Context) error {
		if r, err := e.server(); err != nil || r != nil {
			return err
		}
		mine, err := s.remembered()
		if err != nil || len(mine) == 0 {
			return err
		}
		files, err := owner.Open(e.cfg.DataDir, e.user)
		if err != nil {
			return err
		}
		defer files.Close()
		text, err := files.Root.ReadFile(autoConf)
		if err != nil {
			return err
		}
		var next []byte
		for line := range bytes.Lines(text) {
			name, _ := configLine(string(line))
			value, known := mine[name]
			if !known {
				next = append(next, line...)
				continue
			}
			same := func(one engine.Setting) bool { return strings.EqualFold(one.Name, name) }
			if i := slices.IndexFunc(want.Settings, same); i >= 0 {
				value = &want.Settings[i].Value
			}
			if value != nil {
				next = append(next, lines([]setting{{name, *value}})...)
			}
		}
		if bytes.Equal(next, text) {
			return nil
		}
		e.log.InfoContext(ctx, "settings for both hosts changed while the server does not run", slog.String("file", autoConf))
		return files.Write(autoConf, next, 0o600, true)
	})
}
