package transcript

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

func TestSourceFollowsFromVersions(t *testing.T) {
	genuine, fake := Instance{Version: "Microsoft SQL Server 2022"}, Instance{Version: "Fake of Microsoft SQL Server"}
	for want, cases := range map[Source][][]Instance{
		SourceFake: {nil, {fake}, {genuine, fake}, {{Version: "Microsoft SQL Server (fake)"}}, {{}}},
		SourceReal: {{genuine, genuine}},
	} {
		for _, instances := range cases {
			path, err := Transcript{Source: SourceReal, Instances: instances}.Save(filepath.Join(t.TempDir(), "real-a.json"))
			if err != nil {
				t.Fatal(err)
			}
			got, err := Load(path)
			if err != nil || got.Source != want || filepath.Base(path) != string(want)+"-a.json" ||
				(got.Notice != "") != (want == SourceFake) {
				t.Errorf("%v: %s, %+v, %v; want %s", instances, path, got, err, want)
			}
		}
	}
}

func TestFakeCannotPassForReal(t *testing.T) {
	dir := t.TempDir()
	path, err := Transcript{Instances: []Instance{{Version: "Fake"}}}.Save(filepath.Join(dir, "a.json"))
	if err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for want, text := range map[string]string{
		"must begin with fake-": string(data),
		"claims the source":     strings.Replace(string(data), `"source": "fake"`, `"source": "real"`, 1),
	} {
		renamed := filepath.Join(dir, "real-a.json")
		if err := os.WriteFile(renamed, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Load(renamed); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func answer(column, value string) []Result {
	return []Result{{Columns: []Column{{Name: column}}, Rows: [][]*string{{&value}}}}
}

func TestNoSecrets(t *testing.T) {
	r := NewRecorder()
	for _, e := range []Entry{
		{Text: "CREATE LOGIN a WITH password=N'it''s hush'"},
		{Text: "CREATE CERTIFICATE c FROM BINARY = 0x01 WITH PRIVATE KEY (BINARY = 0xBADC0DE, DECRYPTION BY PASSWORD = 'hush')"},
		{Text: "SELECT CERTPRIVATEKEY(1, @p1)", Params: []string{"told"}, Results: answer("", "0xBADC0DE")},
		{Text: "SELECT 'told'", Results: answer("", "told"), Error: &Error{Message: "near 'told'"}},
	} {
		r.Record(e, clock.Now())
	}
	r.Result("check", "fail", "because of told")
	r.Secret("told")
	data, err := r.Transcript().encode()
	if err != nil {
		t.Fatal(err)
	}
	for _, secret := range []string{"hush", "BADC0DE", "told"} {
		if strings.Contains(string(data), secret) {
			t.Errorf("%s is in %s", secret, data)
		}
	}
}

func TestPollingIsCounted(t *testing.T) {
	r := NewRecorder()
	for _, e := range []Entry{
		{Text: "SELECT a", Results: answer("a", "1")},
		{Text: "SELECT t", Results: answer("lease_ticks", "9")},
		{Text: "INSERT INTO t VALUES (1)"},
		{Text: "SELECT a", Results: answer("a", "1")},
		{Text: "SELECT t", Results: answer("lease_ticks", "8")},
		{Text: "SELECT a", Results: answer("a", "2")},
		{Text: "ALTER x"},
		{Text: "SELECT a", Results: answer("a", "2")},
	} {
		r.Record(e, clock.Now())
	}
	if got := r.Transcript().Entries; len(got) != 6 || got[0].Repeats != 1 || got[1].Repeats != 1 {
		t.Errorf("%+v", got)
	}
}
