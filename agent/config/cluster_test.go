package config_test

import (
	"runtime"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/config"
)

func TestCluster(t *testing.T) {
	const head = "host: node1\nwitness: {endpoints: [w1]}\ncluster: "
	c, err := config.Parse([]byte(head + "{}"))
	if runtime.GOOS != "linux" {
		if err == nil || !strings.Contains(err.Error(), "on Linux") {
			t.Errorf("got %v, want a refusal", err)
		}
		return
	}
	if err != nil || !c.ClusterOnly() || *c.Cluster != config.DefaultCluster() {
		t.Fatalf("got %+v, %v; want the defaults", c.Cluster, err)
	}
	for section, want := range map[string]string{
		"{listen: ':543'}":          "cluster.listen",
		"{listen: '192.0.2.1:543'}": "cluster.listen",
		"{listen: '127.0.0.1:0'}":   "cluster.listen",
		"{corosync_conf: here}":     "cluster.corosync_conf",
		"{}\ninstances: [{name: main, engine: demo, demo: {data_dir: /srv/demo}}]": "link.advertise",
	} {
		if _, err := config.Parse([]byte(head + section)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q in it", section, err, want)
		}
	}
	if text, err := config.Default().Print(); err != nil || strings.Contains(text, "cluster") {
		t.Errorf("without the section: %v\n%s", err, text)
	}
}
