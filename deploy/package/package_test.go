// Package package_test checks the paths, modes and owners of the files that the packages install.
package package_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/test/need"
)

// contents lists each package's files and directories, except system directories such as those under /usr.
var contents = map[string]string{
	"witnessctl": `
-rwxr-xr-x root root /usr/bin/witnessctl
-rw-r--r-- root root /usr/share/bash-completion/completions/witnessctl
-rw-r--r-- root root /usr/share/doc/witnessctl/CHANGELOG.md
-rw-r--r-- root root /usr/share/doc/witnessctl/copyright
L--------- root root /usr/share/doc/witnessctl/docs
-rw-r--r-- root root /usr/share/fish/vendor_completions.d/witnessctl.fish
-rw-r--r-- root root /usr/share/man/man1/witnessctl.1
MANUAL
-rw-r--r-- root root /usr/share/witnessd/monitoring/alerts.yaml
-rw-r--r-- root root /usr/share/witnessd/monitoring/dashboard.json
-rw-r--r-- root root /usr/share/witnessd/monitoring/pairs.yaml
-rw-r--r-- root root /usr/share/zsh/vendor-completions/_witnessctl
`,
	"witnessd": `
drwxr-xr-x root root /etc/witnessd/
drwxr-xr-x root root /etc/witnessd/tls/
-rwxr-xr-x root root /usr/bin/witnessd
-rw-r--r-- root root /usr/lib/systemd/system/witnessd.service
-rw-r--r-- root root /usr/share/bash-completion/completions/witnessd
-rw-r--r-- root root /usr/share/doc/witnessd/copyright
-rw-r--r-- root root /usr/share/man/man1/witnessd.1
-rw-r--r-- root root /usr/share/witnessd/witnessd.yaml
drwx------ witnessd witnessd /var/lib/witnessd/
`,
	"witness-agent": `
-rw-r--r-- root root /etc/needrestart/conf.d/witness-agent.conf
drwxr-xr-x root root /etc/witnessd/
drwxr-xr-x root root /etc/witnessd/tls/
-rwxr-xr-x root root /usr/bin/witness-agent
-rw-r--r-- root root /usr/lib/systemd/system/witness-agent.service
-rw-r--r-- root root /usr/share/bash-completion/completions/witness-agent
-rw-r--r-- root root /usr/share/doc/witness-agent/copyright
-rw-r--r-- root root /usr/share/man/man1/witness-agent.1
-rwxr-xr-x root root /usr/share/witness-agent/hooks/aws-route
-rwxr-xr-x root root /usr/share/witness-agent/hooks/dns-update
-rw-r--r-- root root /usr/share/witnessd/witness-agent-mariadb.yaml
-rw-r--r-- root root /usr/share/witnessd/witness-agent.yaml
drwx------ root root /var/lib/witness-agent/
`,
}

// TestContents builds each package twice from placeholder files, and checks reproducibility and ownership.
func TestContents(t *testing.T) {
	need.E2E(t) // downloads and builds nfpm, which has more dependencies than the product
	where, err := exec.CommandContext(t.Context(), "go", "tool", "-modfile=../tools/release/go.mod", "-n", "nfpm").Output()
	if err != nil {
		t.Fatalf("build nfpm: %v", err)
	}
	nfpm := strings.TrimSpace(string(where))
	built := t.TempDir()
	for name := range contents {
		for _, ending := range []string{"", ".1", ".bash", ".zsh", ".fish"} {
			if err := os.WriteFile(filepath.Join(built, name+ending), []byte(name+ending), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	for name, want := range contents {
		t.Run(name, func(t *testing.T) {
			want := strings.Replace(want, "MANUAL", listManual(t), 1)
			deb := buildPackage(t, nfpm, built, name, "deb")
			if !bytes.Equal(deb, buildPackage(t, nfpm, built, name, "deb")) {
				t.Error("the deb package is not reproducible")
			}
			if got := listDeb(t, deb); got != strings.TrimSpace(want) {
				t.Errorf("the package holds\n%s\nwant\n%s", got, strings.TrimSpace(want))
			}
			if !bytes.Equal(buildPackage(t, nfpm, built, name, "rpm"), buildPackage(t, nfpm, built, name, "rpm")) {
				t.Error("the rpm package is not reproducible")
			}
		})
	}
}

// listManual returns the lines of contents for every file below docs.
func listManual(t *testing.T) string {
	t.Helper()
	var lines []string
	if err := fs.WalkDir(os.DirFS("../.."), "docs", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			lines = append(lines, "-rw-r--r-- root root /usr/share/witnessd/"+name)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

func buildPackage(t *testing.T, nfpm, built, name, format string) []byte {
	t.Helper()
	to := filepath.Join(t.TempDir(), "package."+format)
	cmd := exec.CommandContext(t.Context(), nfpm, "package", "--config", "deploy/package/"+name+".yaml",
		"--packager", format, "--target", to)
	cmd.Dir = "../.."
	cmd.Env = append(os.Environ(), "ARCH=amd64", "VERSION=1.2.3", "SOURCE_DATE_EPOCH=1700000000",
		"PROGRAMS="+built, "TEXTS="+built)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	made, err := os.ReadFile(to)
	if err != nil {
		t.Fatal(err)
	}
	return made
}

// listDeb lists the files that dpkg would unpack. A deb is an ar archive that contains a tar archive.
func listDeb(t *testing.T, deb []byte) string {
	t.Helper()
	unzipped, err := gzip.NewReader(bytes.NewReader(readArMember(t, deb, "data.tar.gz")))
	if err != nil {
		t.Fatal(err)
	}
	var lines []string
	for files := tar.NewReader(unzipped); ; {
		h, err := files.Next()
		if err == io.EOF {
			return strings.Join(lines, "\n")
		}
		if err != nil {
			t.Fatal(err)
		}
		name := "/" + strings.TrimPrefix(strings.TrimPrefix(h.Name, "."), "/")
		ofSystem := strings.HasPrefix(name, "/usr/") || !strings.Contains(name, "witness")
		if h.Typeflag != tar.TypeDir || !ofSystem {
			lines = append(lines, fmt.Sprintf("%v %s %s %s", h.FileInfo().Mode(), h.Uname, h.Gname, name))
		}
	}
}

// readArMember returns a file from an ar archive. Headers are 60 bytes, with the name first and the size at
// offset 48.
func readArMember(t *testing.T, archive []byte, name string) []byte {
	t.Helper()
	for rest := archive[len("!<arch>\n"):]; len(rest) > 60; {
		size, err := strconv.Atoi(strings.TrimSpace(string(rest[48:58])))
		if err != nil {
			t.Fatal(err)
		}
		if strings.TrimRight(string(rest[:16]), " /") == name {
			return rest[60 : 60+size]
		}
		rest = rest[60+size+size%2:]
	}
	t.Fatalf("the package has no %s", name)
	return nil
}
