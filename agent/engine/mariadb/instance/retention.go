//go:build linux

package instance

import (
	"context"
	"os"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
)

// ReadRetention returns how long the server is to keep its binlog.
func (in *Instance) ReadRetention(ctx context.Context) (conf.Retention, error) {
	text, err := in.printOptions(ctx)
	if err != nil {
		return conf.Retention{}, err
	}
	arguments := strings.Join(in.ExtraArgs(conf.ParseOptions(text)), "\n")
	return conf.RetentionOf(text+"\n"+arguments, in.ReadMeta().InheritedExpiry), nil
}

// RemoveExpiryFromGate rewrites a restart gate of release 0.5.0 or earlier, which overrides the binlog's expiry.
func (in *Instance) RemoveExpiryFromGate(ctx context.Context) error {
	name, _, err := in.GateFile()
	if err != nil {
		return err
	}
	text, _ := os.ReadFile(name) // CheckGate reports a missing gate.
	if !strings.Contains(string(text), conf.ExpiryVariable) {
		return nil
	}
	return in.WriteGate(ctx)
}
