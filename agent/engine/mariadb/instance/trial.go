//go:build linux

package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// trialSuffix names the directory of RunTrial, beside the data directory.
	trialSuffix = agentfile.Trial
	// defaultSystemFiles is the default of innodb_data_file_path.
	defaultSystemFiles = "ibdata1:12M:autoextend"
	// trialPollInterval is the time between two logins at a trial server that is starting.
	trialPollInterval = 20 * time.Millisecond
)

// ErrTrialFailed means that the trial server of RunTrial has not started.
var ErrTrialFailed = errors.New("this host's options cannot run a server, even on an empty directory")

// RunTrial fails unless this host's binaries and options can run a server for the primary's data. It starts one on an
// empty directory, which tells a damaged copy from a bad setting or a missing file whatever is logged. That server has
// no accounts, so it listens only inside its private directory. options are those of the next start.
func (in *Instance) RunTrial(ctx context.Context, options map[string]string, primary sqlconn.Requirements) (err error) {
	if file := options["init_file"]; file != "" { // Its statements need the real data.
		return fmt.Errorf("init_file (%s) may be what stops the server; if it is not, run witnessctl pair reclone", file)
	}
	own := cmp.Or(options["innodb_data_file_path"], defaultSystemFiles) // The trial has its own.
	sizes := regexp.MustCompile(`:\d+\w*`).FindAllString
	if !slices.EqualFunc(sizes(own, -1), sizes(primary.SystemFiles, -1), strings.EqualFold) {
		return fmt.Errorf("innodb_data_file_path is %s, but %s on the primary", own, primary.SystemFiles)
	}
	files, err := in.ReadOptions(ctx)
	if err != nil {
		return err
	}
	dir := in.cfg.DataDir + trialSuffix
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := cmp.Or(os.RemoveAll(dir), os.Mkdir(dir, 0o700), os.Lchown(dir, in.user.UID, in.user.GID)); err != nil {
		return fmt.Errorf("prepare a trial server: %w", err)
	}
	args := slices.Concat(in.OptionArgs(), in.ExtraArgs(files), trialArgs(dir))
	for _, library := range primary.Libraries {
		args = append(args, "--plugin_load_add="+library) // A clone brings those that INSTALL PLUGIN has added.
	}
	found, err := in.queryTrial(ctx, dir, args)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrTrialFailed, err)
	}
	return found.CheckMeets(primary)
}

// queryTrial runs a server until it has answered.
func (in *Instance) queryTrial(ctx context.Context, dir string, args []string) (sqlconn.Requirements, error) {
	cfg := mysql.NewConfig()
	cfg.Net = "unix"
	cfg.Addr = filepath.Join(dir, "s")
	s, err := sqlconn.Open(cfg)
	if err != nil {
		return sqlconn.Requirements{}, err
	}
	defer s.Close()
	running, stop := context.WithCancel(ctx)
	defer stop()
	cmd, err := in.Command(running, ServerProgram, append(args, "--socket="+cfg.Addr)...)
	if err != nil {
		return sqlconn.Requirements{}, err
	}
	defer KillWithAgent(cmd)()
	var output strings.Builder
	cmd.Stderr = &output
	if err := cmd.Start(); err != nil {
		return sqlconn.Requirements{}, err
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		defer stop()
		_ = cmd.Wait() // ProcessState has the result.
	}()
	found, err := s.Requirements(running)
	for errors.Is(err, sqlconn.ErrNotReady) && clock.Sleep(running, trialPollInterval) == nil {
		found, err = s.Requirements(running)
	}
	exited := running.Err() != nil
	stop()
	<-ended
	if err != nil && exited {
		err = cmp.Or(context.Cause(ctx), fmt.Errorf("%v: %s", cmd.ProcessState, ErrorLines(output.String())))
	}
	return found, err
}

// trialArgs move every file that a server writes into dir, and keep them small.
func trialArgs(dir string) []string {
	args := []string{
		"--skip-networking", "--skip-grant-tables", "--skip-log-error",
		"--innodb_data_file_path=" + defaultSystemFiles,
		"--innodb_temp_data_file_path=ibtmp1:12M:autoextend", "--innodb_log_file_size=8M",
		"--innodb_buffer_pool_dump_at_shutdown=OFF", "--innodb_buffer_pool_load_at_startup=OFF",
		"--log_bin=bin", "--log_bin_index=bin.index", "--relay_log=relay", "--relay_log_index=relay.index",
		"--master_info_file=master.info", "--relay_log_info_file=relay-log.info", "--log_tc=tc.log",
		"--log_ddl_recovery=ddl_recovery.log", "--general_log=OFF", "--slow_query_log=OFF",
		"--rpl_semi_sync_master_enabled=OFF", "--pid_file=" + filepath.Join(dir, "pid"),
	}
	for _, name := range []string{
		"datadir", "innodb_data_home_dir", "innodb_log_group_home_dir", "innodb_undo_directory", "aria_log_dir_path",
		"loose_rocksdb_datadir", "loose_rocksdb_wal_dir",
	} {
		args = append(args, "--"+name+"="+dir)
	}
	return args
}
