//go:build linux

package systemd

import (
	"errors"
	"slices"
	"testing"
)

func TestSelectUnits(t *testing.T) {
	services := parseServices(`MainPID=0
ExecStart={ path=/bin/db ; argv[]=/bin/db $OPTS -D ${DATA} ; ignore_errors=no ; start_time=[n/a] }
Environment="OPTS=-a -b" "DATA=/srv/my data"
Id=db.service

MainPID=7
ExecStart={ path=/opt/start ; argv[]=/opt/start ; ignore_errors=no ; start_time=[n/a] }
Id=script.service
`)
	starts := func(dir string) func(Service) bool {
		return func(s Service) bool { return slices.Equal(s.Command, []string{"/bin/db", "-a", "-b", "-D", dir}) }
	}
	for name, c := range map[string]struct {
		server Server
		want   []string
	}{
		"main process":   {Server{PID: 7}, []string{"script.service"}},
		"other process":  {Server{PID: 8}, nil},
		"stopped":        {Server{Starts: starts("/srv/my data")}, []string{"db.service"}},
		"wrong guess":    {Server{Packaged: "db.service", Starts: starts("/other")}, nil},
		"unproven guess": {Server{Packaged: "x.service", Starts: starts("/other")}, []string{"x.service"}},
	} {
		if got := c.server.selectUnits(services); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestDropInsIdentifyTheirServer(t *testing.T) {
	dir := t.TempDir()
	_, err := writeOverrides(dir, []Override{
		{Unit: "a.service", Text: dataDirComment("/data")}, {Unit: "b.service", Text: dataDirComment("/data2")},
	}, true)
	err = errors.Join(err, Condition{Dir: dir, Unit: "c.service", Data: "/data/VERSION", Managed: "/data/m"}.Add())
	if got := findRecorded(dir, "/data"); !slices.Equal(got, []string{"a.service", "c.service"}) {
		t.Errorf("found %v: %v", got, err)
	}
}
