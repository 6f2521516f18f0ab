//go:build linux

package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/sqlconn"
)

// trialSuffix names the directory of RunTrial, beside the data directory.
const trialSuffix = ".trial"

// RunTrial fails unless this host's binaries and options can run a server for the primary's data. It starts one on an
// empty directory, without a socket, which tells a damaged copy from a bad setting or a missing file whatever is
// logged. options are those of the next start.
func (in *Instance) RunTrial(ctx context.Context, options map[string]string, primary sqlconn.Requirements) (err error) {
	if file := options["init_file"]; file != "" { // Its statements need the real data.
		return fmt.Errorf("init_file (%s) may be what stops the server; if it is not, run witnessctl pair reclone", file)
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
	for _, library := range slices.Compact(slices.Sorted(slices.Values(primary.Libraries))) {
		args = append(args, "--plugin_load_add="+library) // A clone brings those that INSTALL PLUGIN has added.
	}
	cmd, err := in.Command(ctx, ServerProgram, args...)
	if err != nil {
		return err
	}
	defer KillWithAgent(cmd)()
	cmd.Stdin = strings.NewReader(trialScript(primary))
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("this host's options cannot run a server on an empty directory either: %s",
			cmp.Or(trialErrors(string(output)), err.Error()))
	}
	return nil
}

// trialArgs move every file that a server writes into dir, and keep them small.
func trialArgs(dir string) []string {
	args := []string{
		"--bootstrap", "--skip-log-error", "--innodb_data_file_path=ibdata1:12M:autoextend",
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

// trialScript returns statements that fail unless the server meets the requirements. Each must be on one line.
func trialScript(primary sqlconn.Requirements) string {
	require := func(condition, otherwise string) string {
		return fmt.Sprintf("begin not atomic if not (%s) then signal sqlstate '45000' set message_text = '%s'; end if; end;\n",
			condition, otherwise)
	}
	plain := strings.NewReplacer("'", "", `\`, "", "\n", "")
	size := plain.Replace(primary.PageSize)
	script := "set sql_log_bin = 0, sql_mode = '';\n" +
		require("@@innodb_page_size = '"+size+"'", "innodb_page_size must be "+size+", as on the primary")
	for _, name := range slices.Sorted(maps.Keys(primary.Plugins)) {
		name = plain.Replace(name)
		script += require("exists (select 1 from information_schema.plugins where plugin_status = 'ACTIVE' and "+
			"plugin_name = '"+name+"')", "the plugin "+name+", which the primary has, cannot be loaded")
	}
	return script
}

// trialErrors returns the failed statement's error, or else those of the start.
func trialErrors(output string) string {
	if _, rest, found := strings.Cut(output, "ERROR: "); found {
		line, _, _ := strings.Cut(rest, "\n")
		return line
	}
	return ErrorLines(output)
}
