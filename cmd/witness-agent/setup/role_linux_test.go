package setup

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine/mariadb"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestApplyRole(t *testing.T) {
	type outcome struct{ mirror, replica, refused bool }
	for _, tt := range []struct {
		primary, mirror, file string
		want                  outcome
	}{
		{"db2", "db1", "ibdata1", outcome{mirror: true}},
		{"db2", "db3", "", outcome{replica: true}},
		{"db2", "db1", "witness-agent.json", outcome{}},
		{"db1", "db2", "witness-agent.json", outcome{}},
		{"db1", "db2", "ibdata1", outcome{}},
		{"db1", "db2", "", outcome{refused: true}},
	} {
		s, out := newSetup(t, "")
		i := config.Instance{Engine: config.EngineMariaDB, MariaDB: mariadb.Config{DataDir: t.TempDir()}}
		if tt.file != "" {
			if err := os.WriteFile(filepath.Join(i.MariaDB.DataDir, tt.file), []byte("{}"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		err := s.applyRole(t.Context(), "db1", i, &witnessv1.OwnPair{Name: "p", Primary: tt.primary, Mirror: tt.mirror}, "")
		if got := (outcome{s.mirror, s.replica, err != nil}); got != tt.want {
			t.Errorf("%+v: got %+v, %v\n%s", tt, got, err, out)
		}
	}
}
