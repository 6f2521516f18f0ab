package config_test

import (
	"testing"

	"github.com/witnessd/witnessd/agent/config"
)

// The container of release 0.5.0 writes this level, and an upgraded agent must start with it.
func TestLevelEngineLoadsAsWatchdog(t *testing.T) {
	c, err := config.Parse([]byte(`host: a
witness: {endpoints: [w1]}
link: {advertise: "a:7412"}
fence: {level: engine}
instances: [{name: db, engine: demo, demo: {data_dir: '` + t.TempDir() + `', listen: "a:1"}}]
`))
	if err != nil || c.Fence.Level != config.FenceWatchdog {
		t.Errorf("got level %q and %v, want watchdog", c.Fence.Level, err)
	}
}
