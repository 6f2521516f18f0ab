package main

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/test/lab"
)

// TestPagesAgree checks that a page that recommends a libpq string has the settings that this program has tested.
func TestPagesAgree(t *testing.T) {
	const clients = "../../../docs/guides/clients.md"
	page, err := lab.ReadManual(clients)
	if err != nil {
		t.Fatal(err)
	}
	tested, err := page.Block("libpq", "text")
	if err != nil {
		t.Fatal(err)
	}
	settings := strings.Fields(tested)[1:] // all but the hosts
	paths, err := filepath.Glob("../../../docs/*.md")
	if err != nil {
		t.Fatal(err)
	}
	nested, err := filepath.Glob("../../../docs/*/*.md")
	if err != nil {
		t.Fatal(err)
	}
	paths = append(paths, nested...)
	hostList := regexp.MustCompile("(host=|postgresql://)[^ `,]+,[^`]*target_session_attrs=read-write[^`]*")
	for _, path := range append(paths, "../../../README.md") {
		if path == clients {
			continue
		}
		if page, err = lab.ReadManual(path); err != nil {
			t.Fatal(err)
		}
		for _, found := range hostList.FindAllString(page.Text, -1) {
			for _, setting := range settings {
				if !strings.Contains(found, setting) {
					t.Errorf("%s: %q lacks %s", path, found, setting)
				}
			}
		}
	}
}
