//go:build linux

package upgrade

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/test/need"
)

func TestToolsDoNotInheritOOMScore(t *testing.T) {
	need.Root(t, "a lower OOM score")
	const file = "/proc/self/oom_score_adj"
	_, in := createInstance(t, "/data", "/data")
	in.Cfg.BinDir = "/bin"
	j := newJob(in, instance.UpgradeRecord{DataDir: in.Cfg.DataDir})
	before, err := os.ReadFile(file)
	must(t, errors.Join(err, makeDir(j.workDir(), 0o700)))
	must(t, os.WriteFile(file, []byte("0"), 0))
	t.Cleanup(func() { must(t, os.WriteFile(file, before, 0)) })
	must(t, os.WriteFile(file, []byte("500"), 0)) // A negative score needs a capability.
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err = j.runTool(ctx, "sh", "-c", "until grep -qx 0 /proc/$$/oom_score_adj; do sleep 0.01; done")
	must(t, err)
}
