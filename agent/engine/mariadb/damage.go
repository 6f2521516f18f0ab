//go:build linux

package mariadb

import (
	"errors"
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
