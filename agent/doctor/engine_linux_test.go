package doctor

import (
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"testing"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine/mariadb"
	"github.com/witnessd/witnessd/agent/state"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/test/testenv"
)

// TestMariaDBPartnerIsTried: the generated password is in the state directory. Without it, no login is tried.
func TestMariaDBPartnerIsTried(t *testing.T) {
	dir := t.TempDir()
	i := config.Instance{Name: "main", Engine: "mariadb", MariaDB: mariadb.Default()}
	i.MariaDB.DataDir, i.MariaDB.Socket = filepath.Join(dir, "data"), filepath.Join(dir, "s")
	account := "nobody" // MariaDB must not run as root.
	if self, err := user.Current(); err == nil && self.Uid != "0" {
		account = self.Username
	}
	i.MariaDB.ConfigFile, i.MariaDB.OSUser, i.MariaDB.Listen = filepath.Join(dir, "my.cnf"), account, testenv.AddressFor(t)
	if err := os.WriteFile(filepath.Join(dir, "main"+agentfile.Replication), []byte("secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	h := host{config: config.Config{StateDir: dir}, store: state.In(dir, "")}
	found := h.examineInstance(t.Context(), i, Options{Partners: map[string]string{"": testenv.AddressFor(t)}})
	if !slices.ContainsFunc(found, func(f Finding) bool { return f.Check == "main: partner" && f.Result != Good }) {
		t.Errorf("a partner that does not listen passes: %+v", found)
	}
}
