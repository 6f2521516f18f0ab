package config

import "github.com/witnessd/witnessd/internal/safefile"

// Where the agent keeps its files, if the configuration does not say. Windows has no directory that is empty after a
// boot; what lies there from another boot says so.
const (
	defaultTLSDir   = safefile.DataDir + `\tls`
	defaultStateDir = safefile.DataDir + `\state`
	defaultRunDir   = safefile.DataDir + `\run`
)
