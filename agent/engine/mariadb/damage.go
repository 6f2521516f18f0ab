//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"time"

	"github.com/witnessd/witnessd/agent/engine/internal/copies"
	"github.com/witnessd/witnessd/agent/engine/internal/process"
	"github.com/witnessd/witnessd/internal/clock"
)

// errDamaged means that the server cannot start because its files are corrupt. A clone fixes that.
var errDamaged = errors.New("the database's files are damaged")

// damageMessage matches the fatal startup errors that report corrupt files. It must not match a bad option, a port in
// use, wrong permissions or a full disk, which would stop a clone too.
var damageMessage = regexp.MustCompile(`\[ERROR\] .*(` +
	`Fatal error: Can't open and lock privilege tables: .*` +
	`(Incorrect information in file|Incorrect file format|marked as crashed|is corrupt|wrong checksum)|` +
	`InnoDB: Plugin initialization aborted.* Data structure corruption|` +
	`InnoDB: (Invalid log header checksum|No valid checkpoint|Missing FILE_CHECKPOINT)|` +
	`(Missing valid id at start of file|checksum mismatch|Size of control file).* aria control file)`)

// errPrepared means that InnoDB has prepared transactions, but the server did not look for them in the binlog. A
// shutdown closes the binlog before InnoDB writes its last commit records, so a kill in between has this result. Crash
// recovery resolves them correctly; the server's advice, --tc-heuristic-recover, would guess.
var errPrepared = errors.New("the server has skipped crash recovery")

var preparedMessage = regexp.MustCompile(`\[ERROR\] Found \d+ prepared transactions!`)

// classifyStartError wraps the error of a server that exited during startup in the cause that its log shows.
func classifyStartError(err error, log string) error {
	switch {
	case damageMessage.MatchString(log):
		return fmt.Errorf("%w: %w", errDamaged, err)
	case preparedMessage.MatchString(log):
		return fmt.Errorf("%w: %w", errPrepared, err)
	}
	return err
}

// assertionMessage matches a failed assertion in the parts of InnoDB that interpret stored pages. Those in its I/O and
// memory management are left out, because a full disk or a lack of memory can cause them.
var assertionMessage = regexp.MustCompile(
	`InnoDB: Assertion failure in file \S*/(btr|dict|fsp|fut|ibuf|page|rem|row|trx)0.*`)

// aborts tracks failed assertions across runs. They are not just startup errors: InnoDB's purge reads the undo logs in
// the background, so a damaged server may accept logins, and even replicate, before it aborts.
type aborts struct {
	run     *process.Run // the last that this agent started on the current data
	started time.Time    // of run
	earlier bool         // the run before it has failed an assertion
	cloned  time.Time    // when failed assertions last led to a clone
}

// lastAssertion returns the assertion that has ended the last run, or "". The log of an adopted run has no known start.
func (e *Engine) lastAssertion() string {
	if r := e.aborts.run; r == nil || r != e.lastRun() || r.Alive() {
		return ""
	}
	return assertionMessage.FindString(e.logSince())
}

// keepsAborting reports whether two runs in a row have failed an assertion, and a clone may help. A server that
// has run for long may well start again. If a fresh clone aborts too, the cause is in the primary's data, this host's
// disk or MariaDB.
func (e *Engine) keepsAborting() bool {
	return e.aborts.earlier && e.lastAssertion() != "" &&
		clock.Since(e.aborts.started) < time.Hour && clock.Since(e.aborts.cloned) > copies.FreshPeriod
}

// cloneAfterAborts tries one clone. If that is disabled or fails, the next rejoin restarts the server, which may work.
func (f *rejoin) cloneAfterAborts(ctx context.Context) error {
	aborted := f.aborts.run
	f.aborts.earlier = false
	err := f.clone(ctx, "the server has aborted twice in a row: "+f.lastAssertion())
	if f.aborts.run != aborted { // The clone is installed, even if its server has failed.
		f.aborts.cloned = clock.Now()
	}
	return err
}
