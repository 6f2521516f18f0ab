//go:build linux

package walreport

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

func TestCounter(t *testing.T) {
	const unknown = -1
	for steps, want := range map[string]int64{
		"stuck":                           0,
		"cancel":                          1,
		"cancel stuck terminate":          2,
		"shutdown terminate":              0,
		"cancel confirmed confirmed":      0,
		"cancel confirmed":                1,
		"cancel stuck restart cancel":     2,
		"cancel confirmed truncate boot":  1,
		"confirmed truncate boot":         0,
		"stuck boot":                      unknown,
		"stuck exit truncate boot":        0,
		"stuck confirmed boot":            0,
		"close boot":                      unknown,
		"close shutdown boot":             0,
		"close restart confirmed boot":    0,
		"cancel truncate":                 unknown,
		"rotate":                          unknown,
		"rotate boot":                     unknown,
		"rotate stuck":                    unknown,
		"rotate confirmed confirmed":      0,
		"suppress confirmed confirmed":    unknown,
		"suppress confirmed restart":      unknown,
		"cancel stuck tear restart":       unknown,
		"cancel stuck tear restart stuck": unknown,
	} {
		t.Run(steps, func(t *testing.T) {
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			dir, log := t.TempDir(), "starting\n"
			write := func(name, text string) { check(os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600)) }
			add := func(message string) { log += "WARNING:  " + message + "\n"; write("log", log) }
			write("current_logfiles", "stderr log\n")
			add(canceledMessage) // from before commits were held
			c, now := &CancelCounter{File: filepath.Join(dir, "count"), DataDir: dir, Boot: "1"}, clock.Now().Add(time.Hour)
			observe := func(s CancelSample) {
				now = now.Add(time.Second)
				s.Run, s.At = "run", now
				check(c.Observe(s))
			}
			actions := map[string]func(){
				"cancel":    func() { add(canceledMessage) },
				"terminate": func() { add(terminatedMessage) },
				"shutdown":  func() { add(shutdownMessage) },
				"confirmed": func() { observe(CancelSample{Flushed: 200, Confirmed: 200}) },
				"stuck":     func() { observe(CancelSample{Flushed: 200, Confirmed: 100}); observe(CancelSample{Flushed: 200}) },
				"truncate":  func() { write("log", "") },
				"rotate":    func() { write("next", ""); write("current_logfiles", "csvlog next\n") },
				"suppress":  func() { c.SetSuppression("lc_messages") },
				"tear":      func() { write("count", "") },
				"exit":      func() { check(c.Finish(now)) },
				"close":     func() { check(c.Suspend()) },
				"restart":   func() { c = &CancelCounter{File: c.File, DataDir: dir, Boot: "1"} },
				"boot":      func() { c = &CancelCounter{File: c.File, DataDir: dir, Boot: "2"} },
			}
			check(c.Begin("run", 0))
			for step := range strings.FieldsSeq(steps) {
				actions[step]()
			}
			if got := c.After(100); got.Count != max(0, want) || got.Unknown != "" != (want == unknown) {
				t.Errorf("got %+v, want %d", got, want)
			}
		})
	}
}

func TestSuppresses(t *testing.T) {
	for setting, want := range map[string]bool{
		"lc_messages=c.utf-8": false, "lc_messages=en_gb.utf8": false, "lc_messages=cs_cz.utf8": true,
		"log_min_messages=warning": false, "log_min_messages=log": true,
		"log_min_messages=warning, backend:error": true, "log_min_messages=error, backend:warning": false,
		"log_min_messages=archiver:debug1,fatal": true, "log_min_messages=walsender:error, info": false,
		"log_destination=syslog": true, "log_destination=syslog, csvlog": false, "work_mem=error": false,
	} {
		if name, value, _ := strings.Cut(setting, "="); suppresses(name, value) != want {
			t.Errorf("%s: got %v, want %v", setting, !want, want)
		}
	}
}
