//go:build linux

package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// ensureGate durably installs the missing parts of the restart gate.
func (e *Engine) ensureGate() error { return e.writeGate(e.fillGate) }

// ensureStandbySignal is the part of ensureGate that every emergency path needs: it makes any start a standby. The
// other parts exist since the start or adoption, unless they were edited.
func (e *Engine) ensureStandbySignal(_ context.Context, a *attempt) error {
	switch {
	case a.lettingGo:
		return nil
	case !e.inst.HasGate(): // LetGo has removed the gate, and the server joins a new pair.
		return e.ensureGate()
	case !filesys.Exists(e.inst.Path(pgconf.StandbySignal)):
		return e.writeGate(writeStandbySignal)
	}
	return nil
}

func (e *Engine) checkStandbySignal(context.Context, *attempt) error {
	if filesys.Exists(e.inst.Path(pgconf.StandbySignal)) && e.inst.HasGate() {
		return nil
	}
	return e.checkNewStandbySignal()
}

func (e *Engine) checkNewStandbySignal() error {
	files, err := dbuser.Open(e.cfg.DataDir, e.user)
	if err != nil {
		return err
	}
	defer files.Close()
	if err := files.CheckWrite(pgconf.StandbySignal, 0); err != nil {
		return supervisor.WithRemedy(fmt.Errorf("create %s: %w", pgconf.StandbySignal, err), storageRemedy)
	}
	return nil
}

// repairGate restores the whole gate and verifies it. An invalid configuration passes, because no server can start with
// it.
func (e *Engine) repairGate(ctx context.Context, _ *attempt) error {
	if err := e.gateForCommits(ctx); !errors.Is(err, errCannotStart) {
		return err
	}
	return nil
}

func (e *Engine) writeGate(write func(*dbuser.Files) error) error {
	e.gating.RLock()
	defer e.gating.RUnlock()
	e.filling.Lock()
	defer e.filling.Unlock()
	files, err := dbuser.Open(e.cfg.DataDir, e.user)
	if err != nil {
		return fmt.Errorf("install the restart gate: %w", err)
	}
	defer files.Close()
	if err := write(files); err != nil {
		return fmt.Errorf("install the restart gate: %w", err)
	}
	return nil
}

func writeStandbySignal(files *dbuser.Files) error {
	if files.Has(pgconf.StandbySignal) {
		return nil
	}
	return files.Write(pgconf.StandbySignal, nil, 0o600, true)
}

func (e *Engine) fillGate(files *dbuser.Files) error {
	if err := writeStandbySignal(files); err != nil {
		return err
	}
	if err := files.Mkdir(pgconf.AgentDir); err != nil {
		return err
	}
	if err := files.Ensure(pgconf.AgentDir+"/"+pgconf.CopyNotice, nil); err != nil {
		return err
	}
	if err := files.Ensure(pgconf.RestFile, []byte(e.restTextWithTLS())); err != nil {
		return err
	}
	if err := e.ensureInclude(files); err != nil {
		return err
	}
	if e.adoptedRun() == nil {
		if err := files.Remove(postmaster.AdoptedFile); err != nil { // Left over from an earlier run.
			return err
		}
	}
	return e.ensureOpts(files)
}

// gateParts records which parts of the restart gate exist.
type gateParts struct {
	signal, include, rest, dir bool
	opts                       []byte // postmaster.opts; nil if there is none
}

// tryGate calls put to install the gate for a server that the agent did not start. On failure it removes the new parts,
// so that the server behaves as before, also after a reload or restart.
func (e *Engine) tryGate(ctx context.Context, r *postmaster.Run, put func() error) error {
	files, err := dbuser.Open(e.cfg.DataDir, e.user)
	if err != nil {
		return err
	}
	defer files.Close()
	before, err := e.gateNow(files)
	if err != nil {
		return err
	}
	e.trying.Store(true)
	defer e.trying.Store(false)
	if err = put(); err == nil {
		return nil
	}
	if undone := e.undoGate(files, r, before); undone != nil {
		e.log.ErrorContext(ctx, "could not remove the restart gate; commits may hang after the server's next reload, "+
			"and its next start may be as a standby", slog.Any("error", undone))
	}
	return err
}

func (e *Engine) gateNow(files *dbuser.Files) (gateParts, error) {
	text, err := os.ReadFile(e.inst.AdminFile())
	if err != nil {
		return gateParts{}, fmt.Errorf("read the configuration; if it is elsewhere, set config_file: %w", err)
	}
	opts, err := files.Root.ReadFile("postmaster.opts")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return gateParts{}, fmt.Errorf("read postmaster.opts: %w", err)
	}
	return gateParts{
		signal: files.Has(pgconf.StandbySignal),
		include: pgconf.HasLine(text, pgconf.IncludeLine(pgconf.RestFile)) ||
			pgconf.HasLine(text, pgconf.IncludeLine(e.inst.Path(pgconf.RestFile))) || e.hasIncludeFile(),
		rest: files.Has(pgconf.RestFile),
		dir:  files.Has(pgconf.AgentDir),
		opts: opts,
	}, nil
}

// undoGate removes the parts that did not exist before, unless the server has exited or is fenced: then the gate makes
// the next start safe. A concurrent Fence reinstalls the gate once it gets the lock.
func (e *Engine) undoGate(files *dbuser.Files, r *postmaster.Run, before gateParts) error {
	e.gating.Lock()
	defer e.gating.Unlock()
	if r.Asked.Load() || !r.Alive() || !postmaster.InDataDir(r.PID, e.cfg.DataDir) {
		return nil
	}
	r.Adopted.Store(false)
	e.mu.Lock()
	e.checked = checkedConfig{} // The cached result assumed the gate.
	e.mu.Unlock()
	// As in LetGo, remove the include line before the included file.
	if !before.include {
		if err := e.removeInclude(e.inst.AdminFile(), ""); err != nil {
			return err
		}
		if err := e.removeIncludeFile(); err != nil {
			return err
		}
	}
	var err error
	if before.rest || before.include { // A missing include prevents a start.
		err = files.Ensure(pgconf.RestFile, []byte(pgconf.RestText()))
	} else {
		err = errors.Join(files.Remove(pgconf.RestFile), files.Remove(pgconf.AgentDir+"/"+pgconf.CopyNotice))
	}
	err = errors.Join(err, files.Remove(postmaster.AdoptedFile), files.Remove(postmaster.AdoptedFile+filesys.SpareSuffix))
	if !before.dir {
		_ = files.Root.Remove(pgconf.AgentDir) // This fails harmlessly if the directory is not empty.
	}
	if !before.signal {
		err = errors.Join(err, files.Remove(pgconf.StandbySignal))
	}
	if before.opts != nil {
		err = errors.Join(err, files.Ensure("postmaster.opts", before.opts))
	}
	return err
}

// ensureInclude adds the agent's include line to the administrator's configuration if it is missing.
func (e *Engine) ensureInclude(files *dbuser.Files) error {
	if e.cfg.ConfigFile != "" {
		return e.ensureExternalInclude()
	}
	name := filepath.Join(files.Root.Name(), "postgresql.conf") // It may be a link to another directory.
	line := pgconf.IncludeLine(pgconf.RestFile)                 // Relative to the file that has the line.
	text, err := e.inst.ReadConfigFile(name)
	if err != nil {
		return fmt.Errorf("read the configuration; if it is elsewhere, set config_file: %w", err)
	}
	if pgconf.HasLine(text, line) {
		if e.trying.Load() || !pgconf.IsOverridden(text, line) {
			return nil
		}
		text, _ = pgconf.WithoutLines(text, line) // Move the line back to the end, where it takes precedence.
	}
	text = append(text, "\n"+line+"\n"...)
	if err := dbuser.Rewrite(name, text, e.user); !errors.Is(err, os.ErrPermission) {
		return err
	}
	return files.Update(filepath.Base(name), text, 0o600, true) // Only root can keep another user as the owner.
}

// appendLine appends in place to a file outside the data directory, which preserves its owner and permissions.
func appendLine(name, line string) error {
	f, err := os.OpenFile(name, os.O_APPEND|os.O_WRONLY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return fmt.Errorf("add the agent's include line: %w", err)
	}
	_, err = f.WriteString("\n" + line + "\n")
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return fmt.Errorf("add the agent's include line to %s: %w", name, err)
	}
	return nil
}

// ensureOpts rewrites the command line that "pg_ctl restart" would repeat. The server writes it at its
// start, with the agent's config_file, under which commits may be released later.
func (e *Engine) ensureOpts(files *dbuser.Files) error {
	line := filepath.Join(e.inst.BinDir(), "postgres") + ` "-D" "` + e.cfg.DataDir + `"`
	if e.cfg.ConfigFile != "" {
		line += ` "-c" "config_file=` + e.cfg.ConfigFile + `"`
	}
	have, err := files.Root.ReadFile("postmaster.opts")
	if errors.Is(err, fs.ErrNotExist) || (err == nil && string(have) == line+"\n") {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read postmaster.opts: %w", err)
	}
	return files.Update("postmaster.opts", []byte(line+"\n"), 0o600, true)
}

// checkedConfig is the cached result of plainCommits.
type checkedConfig struct {
	stamp   string // of the files that were read
	at      time.Time
	commits string
	err     error
}

// recheckInterval is how long a configuration counts as invalid before it is tried again. Its error may be in a file
// that the stamp does not cover.
const recheckInterval = 4 * time.Second

var (
	// errGateOpen means that a start without the agent could acknowledge commits.
	errGateOpen = errors.New("the restart gate is open")
	// errCannotStart means that PostgreSQL rejects the configuration.
	errCannotStart = supervisor.ErrCannotStart
)

// checkRest asks PostgreSQL whether a start without the agent would hold commits. A later line or ALTER SYSTEM may
// override rest.conf.
func (e *Engine) checkRest(ctx context.Context) error {
	if r := e.adoptedRun(); r != nil {
		return e.checkAdopted(ctx, r)
	}
	got, err := e.plainCommits(ctx)
	if err != nil || got == pgconf.HeldForNobody {
		return err
	}
	return fmt.Errorf("%w: a start without the agent would have synchronous_standby_names = '%s', so it "+
		"could acknowledge commits without the mirror; run ALTER SYSTEM RESET synchronous_standby_names "+
		"and keep the agent's include the last line of %s", errGateOpen, got, e.inst.AdminFile())
}

// plainCommits returns the synchronous_standby_names of a start without the agent, or errCannotStart. It runs
// postgres, so the result is cached until the files change.
func (e *Engine) plainCommits(ctx context.Context) (string, error) {
	stamp := e.configStamp()
	e.mu.Lock()
	checked := e.checked
	e.mu.Unlock()
	if checked.stamp == stamp && (checked.err == nil || clock.Since(checked.at) < recheckInterval) {
		return checked.commits, checked.err
	}
	commits, err := e.inst.PlainValue(ctx, "synchronous_standby_names")
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		err = fmt.Errorf("%w: %s", errCannotStart, configErrors(errors.Unwrap(err).Error()))
	} else if err != nil {
		return "", err
	}
	e.mu.Lock()
	e.checked = checkedConfig{stamp: stamp, at: clock.Now(), commits: commits, err: err}
	e.mu.Unlock()
	return commits, err
}

var logMessage = regexp.MustCompile(`(?:LOG|FATAL): +(.*)`)

// configErrors extracts the messages from the server program's output. Without their timestamps a warning keeps its
// text from one check to the next.
func configErrors(output string) string {
	var messages []string
	for _, m := range logMessage.FindAllStringSubmatch(output, -1) {
		if !strings.Contains(m[1], pgconf.CopyNotice) {
			messages = append(messages, m[1])
		}
	}
	return cmp.Or(strings.Join(messages, "; "), output)
}

// configStamp changes whenever one of the files that a plain start reads is written.
func (e *Engine) configStamp() string {
	var b strings.Builder
	b.WriteString(e.restTextNow())
	e.known.mu.Lock()
	b.WriteString(e.known.seen) // It covers the included files.
	e.known.mu.Unlock()
	names := []string{e.inst.AdminFile(), e.inst.Path("postgresql.auto.conf"), e.inst.Path(pgconf.RestFile)}
	if dir := e.inst.IncludeDir(); dir != "" {
		names = append(names, dir, filepath.Join(dir, pgconf.IncludeName))
	}
	for _, name := range names {
		info, err := os.Stat(name)
		if err != nil {
			fmt.Fprintf(&b, "%v;", err)
			continue
		}
		fmt.Fprintf(&b, "%d %d;", info.ModTime().UnixNano(), info.Size())
	}
	return b.String()
}
