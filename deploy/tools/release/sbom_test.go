package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSBOMKeepsItsSpecVersion(t *testing.T) {
	r, to := release{out: t.TempDir()}, target{}
	if err := r.writeSBOM(to, t.TempDir()); err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(filepath.Join(r.out, r.archiveName(to)+".cdx.json"))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`"specVersion": "1.6"`, "bom-1.6.schema.json"} {
		if !strings.Contains(string(got), want) {
			t.Errorf("the SBOM lacks %s:\n%s", want, got)
		}
	}
}
