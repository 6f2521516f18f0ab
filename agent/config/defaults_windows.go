package config

import "github.com/witnessd/witnessd/internal/sys/filesys"

// Default directories. Windows has no directory that is cleared at boot, so run files record the boot that they
// belong to.
const (
	defaultTLSDir   = filesys.DataDir + `\tls`
	defaultStateDir = filesys.DataDir + `\state`
	defaultRunDir   = filesys.DataDir + `\run`
)
