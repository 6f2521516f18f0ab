package config

import "github.com/witnessd/witnessd/internal/safefile"

// Default directories. Windows has no directory that is cleared at boot, so run files record the boot that they
// belong to.
const (
	defaultTLSDir   = safefile.DataDir + `\tls`
	defaultStateDir = safefile.DataDir + `\state`
	defaultRunDir   = safefile.DataDir + `\run`
)
