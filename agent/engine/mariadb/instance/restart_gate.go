//go:build linux

package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// The restart gate (rule R10) is an option file that makes every start read-only. If an administrator writes
// anyway, the commit waits indefinitely for a mirror. Writes are enabled only in the running process.

// optionDirs returns the include directories of the distribution packages. The last file that the server reads wins.
func optionDirs() []string {
	return []string{"/etc/mysql/mariadb.conf.d", "/etc/my.cnf.d", "/etc/mysql/conf.d"}
}

// gateFileName sorts last, so that its settings win.
const gateFileName = "zz-witness-agent.cnf"

// MainFile returns the administrator's option file: config_file, or the last of the default ones.
func (in *Instance) MainFile() string {
	if in.cfg.ConfigFile == "" && !filesys.Exists("/etc/mysql/my.cnf") {
		return "/etc/my.cnf"
	}
	return cmp.Or(in.cfg.ConfigFile, "/etc/mysql/my.cnf")
}

// GateFile returns the path of the gate's option file and, if one is needed, the include line for MainFile.
func (in *Instance) GateFile() (name, include string, err error) {
	if in.cfg.ConfigFile == "" && !filesys.Exists(in.MainFile()+".witness") {
		if dir := in.findIncludeDir(); dir != "" {
			return filepath.Join(dir, gateFileName), "", nil
		}
		if !filesys.Exists(in.MainFile()) {
			return "", "", errors.New("cannot place the agent's option file: neither /etc/my.cnf nor /etc/mysql/my.cnf " +
				"exists; set config_file to the server's option file")
		}
	}
	name = in.MainFile() + ".witness"
	return name, "!include " + name, nil
}

// findIncludeDir returns the directory that has the gate, or else one that the option files include, or "".
func (in *Instance) findIncludeDir() string {
	for _, dir := range optionDirs() {
		if filesys.Exists(filepath.Join(dir, gateFileName)) {
			return dir
		}
	}
	_, included := in.scanOptionFiles()
	for _, dir := range optionDirs() {
		if slices.Contains(included, dir) && filesys.Exists(dir) {
			return dir
		}
	}
	return ""
}

// gateText returns the contents of the gate's option file. The server ID is generated once, with the file.
func gateText(serverID string, set map[string]string) string {
	var text strings.Builder
	text.WriteString("# Written by witness-agent. A server that somebody else starts takes no writes: the witness\n" +
		"# decides which host does. When the pair is removed (witnessctl pair remove), this file goes too.\n[mariadbd]\n")
	settings := append(conf.UnlessSet(conf.DefaultSettings(), set), gateSettings()...)
	for _, s := range append(settings, conf.Setting{Name: "server_id", Value: serverID}) {
		text.WriteString(s.Name + " = " + s.Value + "\n")
	}
	return text.String()
}

// EnsureGate brings the gate's files up to date, durably. It tolerates a failure as long as the gate is closed.
func (in *Instance) EnsureGate(ctx context.Context) error {
	in.Manage()
	if err := in.WriteGate(ctx); err != nil && in.CheckGate(ctx) != nil {
		return fmt.Errorf("install the restart gate: %w", err)
	}
	return nil
}

// CloseGate writes the gate's files only if the gate is open. No commit is acknowledged before it has returned nil.
func (in *Instance) CloseGate(ctx context.Context) error {
	if in.CheckGate(ctx) == nil {
		return nil
	}
	if err := in.WriteGate(ctx); err != nil && in.CheckGate(ctx) != nil {
		return fmt.Errorf("install the restart gate: %w", err)
	}
	return nil
}

// WriteGate updates the gate's option file and include line, and verifies that they take effect.
func (in *Instance) WriteGate(ctx context.Context) error {
	in.gateMu.Lock()
	defer in.gateMu.Unlock()
	if in.unmanaged.Load() {
		return errors.New("the server no longer belongs to a pair")
	}
	name, include, err := in.GateFile()
	if err != nil {
		return err
	}
	have, err := os.ReadFile(name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	id := conf.ParseOptions("--" +
		strings.ReplaceAll(strings.ReplaceAll(string(have), " = ", "="), "\n", "\n--"))["server_id"]
	if id == "" {
		id = conf.NewServerID()
	}
	set, err := in.ReadOptions(ctx)
	if err != nil {
		return err
	}
	if text := gateText(id, set); text != string(have) {
		if err := writeOptionFile(name, text); err != nil {
			return err
		}
	}
	if include == "" {
		return in.checkEffective(ctx, gateSettings())
	}
	own, err := os.ReadFile(in.MainFile())
	if err != nil {
		return fmt.Errorf("read config_file: %w", err)
	}
	if strings.HasSuffix(strings.TrimRight(string(own), "\n"), include) {
		return in.checkEffective(ctx, gateSettings())
	}
	text := strings.TrimRight(withoutLine(string(own), include), "\n") + "\n\n" + include + "\n"
	if err := dbuser.Rewrite(in.MainFile(), []byte(text), in.user); err != nil {
		return err
	}
	return in.checkEffective(ctx, gateSettings())
}

// gateSettings returns the gate's settings that are the same on every host.
func gateSettings() []conf.Setting {
	return append(conf.FixedSettings(), conf.Setting{Name: "rpl_semi_sync_master_enabled", Value: "ON"})
}

// CheckGate fails unless a manual start would be safe. The agent corrects the other settings in a running server.
func (in *Instance) CheckGate(ctx context.Context) error {
	return in.checkEffective(ctx, slices.DeleteFunc(gateSettings(), func(s conf.Setting) bool {
		return !strings.HasPrefix(s.Name, "rpl_semi_sync_master_") &&
			!slices.Contains([]string{"read_only", "skip_slave_start", "event_scheduler", "relay_log_recovery"}, s.Name)
	}))
}

// checkEffective uses my_print_defaults to verify that a start would get the wanted settings. Not every server reads
// the include directories, and later files override earlier ones.
func (in *Instance) checkEffective(ctx context.Context, wanted []conf.Setting) error {
	name, include, err := in.GateFile()
	if err != nil {
		return err
	}
	set, err := in.ReadOptions(ctx)
	if err != nil {
		// The server cannot start now, and it will read the gate again once the files are fixed.
		own, _ := os.ReadFile(in.MainFile()) // An unreadable file does not have the line.
		if filesys.Exists(name) && (include == "" || withoutLine(string(own), include) != string(own)) {
			return nil
		}
		return err
	}
	for _, s := range wanted {
		if !strings.EqualFold(set[s.Name], s.Value) {
			return fmt.Errorf("a start without the agent would not have %s = %s: %s is overridden by a later file or not "+
				"read at all; set config_file to the server's option file", s.Name, s.Value, name)
		}
	}
	return nil
}

// withoutLine returns text without any line that equals unwanted.
func withoutLine(text, unwanted string) string {
	var rest strings.Builder
	for line := range strings.Lines(text) {
		if strings.TrimRight(line, "\r\n") != unwanted {
			rest.WriteString(line)
		}
	}
	return rest.String()
}

// writeOptionFile writes an option file that the server's user can read, as the directory's owner.
func writeOptionFile(name, text string) error {
	dir := filepath.Dir(name)
	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	files, err := dbuser.Open(dir, dbuser.Of(info, dbuser.User{}))
	if err != nil {
		return err
	}
	defer files.Close()
	return files.Replace(filepath.Base(name), []byte(text), 0o644, true)
}

// RemoveGate removes the restart gate: first the include line, then the file that it refers to.
func (in *Instance) RemoveGate() error {
	in.gateMu.Lock()
	defer in.gateMu.Unlock()
	in.unmanaged.Store(true)
	name, include, err := in.GateFile()
	if err != nil {
		return err
	}
	if include != "" {
		own, err := os.ReadFile(in.MainFile())
		if err != nil {
			return fmt.Errorf("read config_file: %w", err)
		}
		if rest := withoutLine(string(own), include); rest != string(own) {
			text := strings.TrimRight(rest, "\n") + "\n"
			if err := dbuser.Rewrite(in.MainFile(), []byte(text), in.user); err != nil {
				return err
			}
		}
	}
	if err := os.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
