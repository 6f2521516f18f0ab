package action

import (
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
)

func TestOnlyRelatedWarningNamesDamage(t *testing.T) {
	const unrelated = "the witness says that base backup 5 lacks acknowledged commits of the app"
	for text, names := range map[string][]string{
		"table app.acknowledged does not open": nameObject("app.acknowledged"),
		`relation "acknowledged" is missing`:   nameObject("acknowledged"),
		"access denied for 'app'@'%'":          nameObject("'app'@'%'"),
		"cannot read /var/lib/data/witness":    nameFile("witness"),
		`could not open "base/5"`:              nameFile("base/5"),
		"app.acknowledged has no tablespace":   nameFile("app/acknowledged.ibd"),
	} {
		in := check.Incident{Damage: []check.Damage{{Target: check.File, Names: names}}}
		for warning, want := range map[string]bool{text: true, unrelated: false} {
			if _, got := in.FindAdvice([]check.Warning{{Text: warning, Remedy: "fix it"}}, false); got != want {
				t.Errorf("%q names %q: %t, want %t", warning, names, got, want)
			}
		}
	}
}

func TestPickSurvivesOtherFiles(t *testing.T) {
	dir := fstest.MapFS{}
	for name := range strings.FieldsSeq("PG_VERSION base/5/1259 base/5/16384 base/5/16390 global/pg_control") {
		dir[name] = &fstest.MapFile{Data: []byte("x")}
	}
	tables := []string{"base/5/16384", "base/5/16390"}
	for _, pick := range []string{"3", "4", "5", "global/pg_control"} {
		delete(dir, "postmaster.pid")
		want := orderFiles(dir, "empty", pick, tables)
		dir["postmaster.pid"] = &fstest.MapFile{Data: []byte("x")}
		if got := without(orderFiles(dir, "empty", pick, tables), "postmaster.pid"); len(want) == 0 || !slices.Equal(got, want) {
			t.Errorf("pick %s: got %q with another file, and %q without", pick, got, want)
		}
	}
}

// TestLimitHidesNoOtherDamage requires that a file counts as changed under a running server only without a later stop.
func TestLimitHidesNoOtherDamage(t *testing.T) {
	b := lab.Site{Hosts: []*lab.Host{{Name: "db2"}}}
	for next, want := range map[string]bool{"log-to": true, "power-cut": false, "shut-down": false} {
		r := Run{calls: []*Call{
			{damage: &check.Damage{Target: check.File, Host: "db2", Running: true}},
			{Step: Step{Action: Action{Name: next}}, Site: b},
		}}
		if got := r.listDamage()[0].Running; got != want {
			t.Errorf("before %s: running is %t, want %t", next, got, want)
		}
	}
}
