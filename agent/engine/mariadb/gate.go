//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/internal/owner"
)

// The restart gate (rule R10) is an option file that makes every start read-only. If an administrator writes
// anyway, the commit waits indefinitely for a mirror. Writes are enabled only in the running process.

// optionDirs returns the include directories of the distribution packages. The last file that the server reads wins.
func optionDirs() []string {
	return []string{"/etc/mysql/mariadb.conf.d", "/etc/my.cnf.d", "/etc/mysql/conf.d"}
}

// restName sorts last, so that its settings win.
const restName = "zz-witness-agent.cnf"

// restFile returns the path of the gate's option file and, if one is needed, the include line for the administrator's
// file.
func (e *Engine) restFile() (name, include string, err error) {
	if e.cfg.ConfigFile != "" {
		name = e.cfg.ConfigFile + ".witness"
		return name, "!include " + name, nil
	}
	for _, dir := range optionDirs() {
		if info, err := os.Stat(dir); err == nil && info.IsDir() {
			return filepath.Join(dir, restName), "", nil
		}
	}
	return "", "", fmt.Errorf("cannot place the agent's option file: none of %s exists; set config_file to the "+
		"server's option file",
		strings.Join(optionDirs(), ", "))
}

// restText returns the contents of the gate's option file. The server ID is generated once, with the file.
func restText(serverID string, set map[string]string) string {
	var text strings.Builder
	text.WriteString("# Written by witness-agent. A server that somebody else starts takes no writes: the witness\n" +
		"# decides which host does. When the pair is removed (witnessctl pair remove), this file goes too.\n[mariadbd]\n")
	settings := append(unlessSet(defaultSettings(), set), gateSettings()...)
	for _, s := range append(settings, setting{"server_id", serverID}) {
		text.WriteString(s.name + " = " + s.value + "\n")
	}
	return text.String()
}

// assureGate brings the gate's files up to date, durably. It tolerates a failure as long as the gate is closed.
func (e *Engine) assureGate(ctx context.Context) error {
	e.letGo.Store(false)
	if err := e.fillGate(ctx); err != nil && e.checkGate(ctx) != nil {
		return fmt.Errorf("install the restart gate: %w", err)
	}
	return nil
}

// closeGate writes the gate's files only if the gate is open. No commit is acknowledged before it has returned nil.
func (e *Engine) closeGate(ctx context.Context) error {
	if e.checkGate(ctx) == nil {
		return nil
	}
	if err := e.fillGate(ctx); err != nil && e.checkGate(ctx) != nil {
		return fmt.Errorf("install the restart gate: %w", err)
	}
	return nil
}

func (e *Engine) fillGate(ctx context.Context) error {
	e.gating.Lock()
	defer e.gating.Unlock()
	if e.letGo.Load() {
		return errors.New("the server no longer belongs to a pair")
	}
	name, include, err := e.restFile()
	if err != nil {
		return err
	}
	have, err := os.ReadFile(name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	id := settingsOf("--" + strings.ReplaceAll(strings.ReplaceAll(string(have), " = ", "="), "\n", "\n--"))["server_id"]
	if id == "" {
		id = newServerID()
	}
	set, err := e.adminSettings(ctx)
	if err != nil {
		return err
	}
	if text := restText(id, set); text != string(have) {
		if err := writeOption(name, text); err != nil {
			return err
		}
	}
	if include == "" {
		return e.checkRead(ctx, gateSettings())
	}
	own, err := os.ReadFile(e.cfg.ConfigFile)
	if err != nil {
		return fmt.Errorf("read config_file: %w", err)
	}
	if strings.HasSuffix(strings.TrimRight(string(own), "\n"), include) {
		return e.checkRead(ctx, gateSettings())
	}
	text := strings.TrimRight(withoutLine(string(own), include), "\n") + "\n\n" + include + "\n"
	if err := owner.Rewrite(e.cfg.ConfigFile, []byte(text), e.user); err != nil {
		return err
	}
	return e.checkRead(ctx, gateSettings())
}

// gateSettings returns the gate's settings that are the same on every host.
func gateSettings() []setting {
	return append(fixedSettings(), setting{"rpl_semi_sync_master_enabled", "ON"})
}

// checkGate fails unless a manual start would be safe. The agent corrects the other settings in a running server.
func (e *Engine) checkGate(ctx context.Context) error {
	return e.checkRead(ctx, slices.DeleteFunc(gateSettings(), func(s setting) bool {
		return !strings.HasPrefix(s.name, "rpl_semi_sync_master_") &&
			!slices.Contains([]string{"read_only", "skip_slave_start", "event_scheduler", "relay_log_recovery"}, s.name)
	}))
}

// checkRead uses my_print_defaults to verify that a start would get the wanted settings. Not every server reads the
// include directories, and later files override earlier ones.
func (e *Engine) checkRead(ctx context.Context, wanted []setting) error {
	name, include, err := e.restFile()
	if err != nil {
		return err
	}
	set, err := e.adminSettings(ctx)
	if err != nil {
		// The server cannot start now, and it will read the gate again once the files are fixed.
		own, _ := os.ReadFile(e.cfg.ConfigFile) // An unreadable file does not have the line.
		if exists(name) && (include == "" || withoutLine(string(own), include) != string(own)) {
			return nil
		}
		return err
	}
	for _, s := range wanted {
		if !strings.EqualFold(set[s.name], s.value) {
			return fmt.Errorf("a start without the agent would not have %s = %s: %s is overridden by a later file or not "+
				"read at all; set config_file to the server's option file", s.name, s.value, name)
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

// writeOption writes an option file that the server's user can read, as the directory's owner.
func writeOption(name, text string) error {
	dir := filepath.Dir(name)
	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	files, err := owner.Open(dir, owner.Of(info, owner.User{}))
	if err != nil {
		return err
	}
	defer files.Close()
	return files.Replace(filepath.Base(name), []byte(text), 0o644, true)
}

// removeGate removes the restart gate: first the include line, then the file that it refers to.
func (e *Engine) removeGate() error {
	e.gating.Lock()
	defer e.gating.Unlock()
	e.letGo.Store(true)
	name, include, err := e.restFile()
	if err != nil {
		return err
	}
	if include != "" {
		own, err := os.ReadFile(e.cfg.ConfigFile)
		if err != nil {
			return fmt.Errorf("read config_file: %w", err)
		}
		if rest := withoutLine(string(own), include); rest != string(own) {
			text := strings.TrimRight(rest, "\n") + "\n"
			if err := owner.Rewrite(e.cfg.ConfigFile, []byte(text), e.user); err != nil {
				return err
			}
		}
	}
	if err := os.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
