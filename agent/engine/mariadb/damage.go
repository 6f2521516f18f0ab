//go:build linux

package mariadb

import (
	"errors"
	"fmt"
	"regexp"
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
