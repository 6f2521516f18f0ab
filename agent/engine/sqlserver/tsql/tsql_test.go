package tsql

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// The fake SQL Server runs every statement; these cases pin the quoting and the syntax that it does not check.
func TestText(t *testing.T) {
	group := Group{Name: "g]", Databases: []string{"a", "b"}, LeaseSeconds: 30, Replicas: []Replica{
		{Server: `o'b\I`, EndpointURL: "TCP://a:5022"}, {Server: "c", EndpointURL: "TCP://c:5022", ConfigurationOnly: true},
	}}
	for want, s := range map[string]Statement{
		"CREATE LOGIN [a]]%s] WITH PASSWORD = N'it''s', SID = 0x0A01, CHECK_POLICY = OFF": CreateLogin("a]%s", "it's", []byte{10, 1}),
		"IF SUSER_ID(N'a'']') IS NOT NULL DROP LOGIN [a']]]":                              DropLogin("a']"),

		"EXEC [d]]].sys.sp_executesql N'IF USER_ID(N''o''''b'') IS NULL " +
			"CREATE USER [o''b] FOR LOGIN [o''b]'": CreateProbe("d]", "o'b")[3],

		"CREATE AVAILABILITY GROUP [g]]] WITH (CLUSTER_TYPE = EXTERNAL, DB_FAILOVER = ON, WRITE_LEASE_VALIDITY = 30) " +
			`FOR DATABASE [a], [b] REPLICA ON N'o''b\I' WITH (ENDPOINT_URL = N'TCP://a:5022', ` +
			"AVAILABILITY_MODE = SYNCHRONOUS_COMMIT, FAILOVER_MODE = EXTERNAL, SEEDING_MODE = AUTOMATIC), " +
			"N'c' WITH (ENDPOINT_URL = N'TCP://c:5022', AVAILABILITY_MODE = CONFIGURATION_ONLY)": CreateGroup(group),

		"SET XACT_ABORT ON; BEGIN TRANSACTION; INSERT INTO [d].[dbo].[t] VALUES (N'v'); WAITFOR DELAY '00:01:30'; " +
			"COMMIT TRANSACTION": SlowInsert("d", "t", "v", 90*time.Second),
	} {
		if s.Text != want {
			t.Errorf("got  %s\nwant %s", s.Text, want)
		}
	}
}

func TestStringHidesPasswords(t *testing.T) {
	const password = "hun'ter"
	for _, s := range []Statement{CreateLogin("l", password, nil), SetPassword("l", password), CreateMasterKey(password)} {
		if shown := s.String(); strings.Contains(shown, "hun") || !strings.HasSuffix(shown, "PASSWORD = "+Hidden) {
			t.Errorf("shown as %s", shown)
		}
	}
}

func TestMoves(t *testing.T) {
	files := Rows{{"name": "data", "type_desc": "ROWS"}, {"name": "log", "type_desc": "LOG"}}
	want := []Move{{"data", `D:\Data\a_b_1.mdf`}, {"log", "/log/a_b_2.ldf"}}
	if got := Moves("a/b", files, `D:\Data`, "/log/"); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestBytes(t *testing.T) {
	if got, err := Bytes("0x0A01"); err != nil || !slices.Equal(got, []byte{10, 1}) {
		t.Errorf("got %v, %v", got, err)
	}
	for _, value := range []any{nil, "0x", "0A", "0x0A; SHUTDOWN"} {
		if _, err := Bytes(value); err == nil {
			t.Errorf("%v was taken for a binary value", value)
		}
	}
}
