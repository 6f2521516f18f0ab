//go:build linux

package postgres

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/witnessd/witnessd/agent/engine/internal/owner"
)

// sharedPairFile names the pair for which sharedFile and the marks in pg_hba.conf are.
const sharedPairFile = agentDir + "/shared.pair"

// leaveFormer makes what another pair has set here the administrator's own. It stays when a pair is removed, and the
// next pair of these hosts, which knows nothing of it, would take it away.
func (s *sharing) leaveFormer(ask asks, pair string) error {
	files, err := owner.Open(s.engine.cfg.DataDir, s.engine.user)
	if err != nil {
		return err
	}
	defer files.Close()
	have, err := files.Root.ReadFile(sharedPairFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read whose settings are here: %w", err)
	}
	if pair == "" || string(have) == pair {
		return nil
	}
	file, err := column(ask("select current_setting('hba_file')"))
	if err != nil {
		return err
	}
	text, err := os.ReadFile(file[0])
	if err != nil {
		return fmt.Errorf("read pg_hba.conf: %w", err)
	}
	if own := bytes.ReplaceAll(text, []byte(" "+sharedMark), nil); !bytes.Equal(own, text) {
		if err := owner.Rewrite(file[0], own, s.engine.user); err != nil {
			return err
		}
	}
	if err := files.Remove(sharedFile); err != nil {
		return err
	}
	if err := files.Mkdir(agentDir); err != nil {
		return err
	}
	return files.Write(sharedPairFile, []byte(pair), 0o600, true) // Last: until then all is done again.
}
