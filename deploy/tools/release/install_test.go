//go:build long

package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// A machine is an empty root directory with a package manager, and a web server on loopback.
type machine struct {
	t                  *testing.T
	root, webRoot, url string
	command            []string // the package manager, confined to root
}

// A packageManager describes apt or dnf.
type packageManager struct {
	configure        func(m *machine, signed bool)
	refresh          []string
	index, extension string
}

// TestInstall follows docs/guides/repositories.md with the real package managers.
func TestInstall(t *testing.T) {
	t.Chdir("../../..")
	t.Setenv("LC_ALL", "C")
	t.Setenv("no_proxy", "127.0.0.1")
	useKeyring(t)
	createKey(t, testKey, "rsa2048", "never")
	current := t.TempDir()
	check(t, build(t.Context(), current, "linux/"+runtime.GOARCH, testKey))
	for name, p := range map[string]packageManager{
		"apt": {(*machine).configureApt, []string{"update", "--error-on=any"}, "InRelease", "deb"},
		"dnf": {(*machine).configureDnf, []string{"makecache", "--refresh"}, "repodata/repomd.xml", "rpm"},
	} {
		t.Run(name+"/upgrade", func(t *testing.T) {
			m := p.newMachine(t, testKey)
			m.mustRun(p.refresh...)
			m.installAgent()
			m.publish(current)
			m.mustRun(p.refresh...)
			m.mustRun("upgrade")
			for _, program := range []string{"witness-agent", manager} {
				t.Log(mustRun(t, m.root+"/usr/bin/"+program, "--version"))
			}
			m.mustFail("passwd|shadow-utils", "install", "witnessd") // listed, with a dependency that the root lacks
		})
		t.Run(name+"/unsigned", func(t *testing.T) {
			m := p.newMachine(t, "")
			m.mustRun(p.refresh...)
			m.installAgent()
		})
		t.Run(name+"/damaged index", func(t *testing.T) {
			m := p.newMachine(t, testKey)
			m.damage(p.index)
			m.mustFail("(?i)signature", p.refresh...)
		})
		t.Run(name+"/damaged package", func(t *testing.T) {
			m := p.newMachine(t, testKey)
			m.damage("*." + p.extension)
			m.mustRun(p.refresh...)
			m.mustFail("Hash Sum mismatch|checksum", "install", manager)
		})
	}
}

func (p packageManager) newMachine(t *testing.T, key string) *machine {
	m := &machine{t: t, root: t.TempDir(), webRoot: t.TempDir()}
	server := httptest.NewServer(http.FileServer(http.Dir(m.webRoot)))
	t.Cleanup(server.Close)
	m.url = server.URL
	m.publish(buildPlaceholders(t, key))
	// The packages' scripts run inside the root, and need a shell there.
	libraries := regexp.MustCompile(`/\S+`).FindAllString(mustRun(t, "ldd", "/bin/sh"), -1)
	mustRun(t, "cp", slices.Concat([]string{"--parents", "/bin/sh"}, libraries, []string{m.root})...)
	p.configure(m, key != "")
	// apt asks for files that changed after those it has, to the second.
	mustRun(t, "find", m.webRoot, "-exec", "touch", "-d", "yesterday", "{}", "+")
	return m
}

func (m *machine) publish(dir string) { mustRun(m.t, "cp", "-rT", dir, m.webRoot+"/witnessd") }

// damage changes one digit in each of the published files that match a pattern.
func (m *machine) damage(pattern string) {
	paths, err := filepath.Glob(m.webRoot + "/witnessd/" + pattern)
	check(m.t, err)
	for _, path := range paths {
		writeFile(m.t, path, strings.Replace(readFile(m.t, path), "3", "4", 1))
	}
}

// readDocumented returns the text that the manual writes to a file, adapted to this machine.
func (m *machine) readDocumented(path string) string {
	_, text, found := strings.Cut(readFile(m.t, "docs/guides/repositories.md"), "sudo tee "+path+" <<EOF\n")
	if !found {
		m.t.Fatalf("the manual does not write %s", path)
	}
	text, _, _ = strings.Cut(text, "EOF\n")
	return strings.NewReplacer("https://packages.example.com", m.url, "/etc/", m.root+"/etc/").Replace(text)
}

func (m *machine) configureApt(signed bool) {
	const path = "/etc/apt/sources.list.d/witnessd.list"
	source := m.readDocumented(path)
	if signed {
		writeFile(m.t, m.root+"/etc/apt/keyrings/witnessd.asc", readFile(m.t, m.webRoot+"/witnessd/witnessd.asc"))
	} else {
		source = regexp.MustCompile(`\[.*\]`).ReplaceAllString(source, "[trusted=yes]")
	}
	writeFile(m.t, m.root+path, source)
	writeFile(m.t, m.root+"/var/lib/dpkg/status", "")
	for _, dir := range []string{"etc/apt/apt.conf.d", "etc/apt/preferences.d", "var/lib/apt", "var/cache/apt", "var/log/apt"} {
		check(m.t, os.MkdirAll(filepath.Join(m.root, dir), 0o755))
	}
	writeFile(m.t, m.root+"/apt.conf", fmt.Sprintf(`Dir "%[1]s"; Dir::State::status "%[1]s/var/lib/dpkg/status";
		APT::Sandbox::User "root"; DPkg::Options { "--root=%[1]s"; "--log=/dev/null"; };`, m.root))
	m.command = []string{"APT_CONFIG=" + m.root + "/apt.conf", "apt-get", "-y"}
}

func (m *machine) configureDnf(signed bool) {
	const path = "/etc/yum.repos.d/witnessd.repo"
	source := m.readDocumented(path)
	if !signed {
		source = strings.ReplaceAll(source, "gpgcheck=1", "gpgcheck=0")
	}
	writeFile(m.t, m.root+path, source)
	writeFile(m.t, m.root+"/etc/dnf/dnf.conf", "[main]\n")
	m.command = []string{"HOME=" + m.t.TempDir(), "dnf", "-y", "--noplugins", "--releasever=9", "--installroot=" + m.root,
		"--setopt=reposdir=" + filepath.Dir(m.root+path)}
}

// installAgent checks that the agent's package brings its dependency, both for this architecture.
func (m *machine) installAgent() {
	m.mustRun("install", "witness-agent")
	for _, program := range []string{"witness-agent", manager} {
		if got := readFile(m.t, m.root+"/usr/bin/"+program); got != "linux/"+runtime.GOARCH {
			m.t.Errorf("installed %s for %s", program, got)
		}
	}
}

func (m *machine) mustRun(args ...string) {
	m.t.Helper()
	if out := mustRun(m.t, "env", slices.Concat(m.command, args)...); strings.Contains(out, "\nW: ") {
		m.t.Errorf("%s warns:\n%s", args, out)
	}
}

func (m *machine) mustFail(pattern string, args ...string) {
	m.t.Helper()
	out, err := exec.CommandContext(m.t.Context(), "env", slices.Concat(m.command, args)...).CombinedOutput()
	if err == nil || !regexp.MustCompile(pattern).Match(out) {
		m.t.Errorf("%s: got %v, want a failure that matches %q:\n%s", args, err, pattern, out)
	}
}
