package cli

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"testing"
)

func TestListManifestsFollowsLinks(t *testing.T) {
	dir, team := t.TempDir(), t.TempDir()
	if err := errors.Join(os.WriteFile(team+"/sales.yaml", nil, 0o600), os.Symlink(team, dir+"/a"),
		os.Symlink("a", dir+"/again"), os.Symlink(dir, team+"/loop"), os.Symlink("nowhere", dir+"/.#lock")); err != nil {
		t.Fatal(err)
	}
	if got, _, err := listManifests(dir); err != nil || !slices.Equal(got, []string{dir + "/a/sales.yaml"}) {
		t.Errorf("got %q, %v; want the linked file once", got, err)
	}
	if err := os.Symlink("nowhere", dir+"/broken"); err != nil {
		t.Fatal(err)
	}
	if _, _, err := listManifests(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("with a broken link: got %v", err)
	}
}
