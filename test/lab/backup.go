package lab

import (
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/test/mariadbtest"
	"github.com/witnessd/witnessd/test/testenv"
)

// StreamBackup takes a physical backup with the engine's own tool, and discards it. The tool shares the database's CPU.
func (h *Host) StreamBackup(ctx context.Context) error {
	var tool *exec.Cmd
	switch k := h.engine.(type) {
	case *postgresKit:
		tool = k.command(ctx, "pg_basebackup", "-w", "-h", k.socketDir(), "-p", h.databasePort(), "--pgdata=-",
			"--format=tar", "--wal-method=none", "--checkpoint=fast")
	case *mariadbKit:
		tool = k.clientCommand(ctx, "mariadb-backup", "--backup")
		tool.Args = append(tool.Args, "--user="+mariadbtest.Administrator(), "--stream=xbstream",
			"--target-dir="+filepath.Join(h.dir, "backup"))
	default:
		return errors.New("a backup needs engine postgres or mariadb")
	}
	line := slices.Concat(h.cpu.wrapper(databaseGroup), tool.Args)
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	var log strings.Builder
	cmd.Dir, cmd.Env, cmd.Stderr = tool.Dir, tool.Env, &log
	err := cmd.Run()
	const shownBytes = 500
	return testenv.Want(err == nil, "back up %s: %w: %s", h.Name, err, log.String()[max(0, log.Len()-shownBytes):])
}
