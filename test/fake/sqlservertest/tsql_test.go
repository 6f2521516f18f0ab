package sqlservertest_test

import (
	"net"
	"os"
	osexec "os/exec"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/test/fake/sqlservertest"
	"github.com/witnessd/witnessd/test/need"
)

// Tests the fake with an independent client, FreeTDS.
func TestFreeTDS(t *testing.T) {
	tsql := need.Program(t, "tsql")
	a, b := sqlservertest.Start(t, fastOptions()), sqlservertest.Start(t, fastOptions())
	sqlservertest.Mirror(t, []string{"app"}, a, b, nil, longPartnerTimeout)
	host, port, err := net.SplitHostPort(a.Address())
	if err != nil {
		t.Fatal(err)
	}
	c := osexec.CommandContext(t.Context(), tsql, "-H", host, "-p", port, "-U", "sa", "-P", "fake", "-o", "q")
	c.Env = append(os.Environ(), "TDSVER=7.4", "LC_ALL=C.UTF-8")
	c.Stdin = strings.NewReader("INSERT INTO app.dbo.t VALUES (N'geschrieben')\ngo\nSELECT v FROM app..t\ngo\n" +
		"SELECT m.mirroring_guid, m.mirroring_role_desc, m.mirroring_end_of_log_lsn" + mirrored + "\ngo\n" +
		"ALTER DATABASE app SET PARTNER RESUM\ngo\nexit\n")
	raw, err := c.CombinedOutput()
	if err != nil {
		t.Errorf("tsql: %v", err)
	}
	out := string(raw)
	for _, want := range []string{"geschrieben", "PRINCIPAL", "\t3300000", "Msg 102", "RESUM"} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in\n%s", want, out)
		}
	}
}
