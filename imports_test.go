// Package witnessd_test checks the structure of the module: forbidden dependencies, the purity of the packages that
// decide, and the layout of the tree.
package witnessd_test

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const (
	module   = "github.com/witnessd/witnessd"
	grpc     = "google.golang.org/grpc/..."
	protobuf = "google.golang.org/protobuf/..."
	raft     = "github.com/hashicorp/raft/..."
)

// pure lists the packages that only decide. They may import each other and pureStd, and nothing else.
var pure = []string{
	"witnessd/pair", "witnessd/campaign", "witnessd/admission", "witnessd/cluster", "agent/lease", "agent/quorum/qnet",
	"internal/protocol", "internal/protocol/hosthealth", "internal/protocol/lineage", "internal/protocol/timing",
	"internal/corosync/vote", "internal/view/clientconfig",
}

var pureStd = []string{
	"cmp", "errors", "fmt", "iter", "maps", "math", "slices", "strconv", "strings", "time", "unicode", "unicode/utf8",
	"crypto/sha256", "encoding/binary", "hash/crc32", "net/netip",
}

// A ban forbids a dependency, direct or not. "dir/..." matches dir and everything below it. Test support is exempt.
type ban struct{ from, on, why string }

var bans = []ban{
	{"internal/...", "agent/...", "imports run one way: move the package to its owner"},
	{"internal/...", "witnessd/...", "imports run one way: move the package to its owner"},
	{"internal/...", "raftstore/...", "imports run one way: move the package to its owner"},
	{"internal/...", "cmd/...", "imports run one way: move the package to its owner"},
	{"agent/...", "cmd/...", "imports run one way: move the package to its owner"},
	{"witnessd/...", "cmd/...", "imports run one way: move the package to its owner"},
	{"witnessd/...", "agent/...", "shared code would hide that an agent of another release cannot talk to this witness"},
	{"agent/...", "witnessd/...", "shared code would hide that a witness of another release cannot talk to this agent"},
	{"agent/...", raft, "hosts take no part in consensus"},
	{"raftstore", "witnessd/...", "the replicated log must be testable without pairs"},
	{"witnessd/pair", "proto/gen/...", "the rules must not change with a message format"},
	{"witnessd/ledger", grpc, "restore and tests read the log without a network"},
	{"witnessd/ledger", "internal/sys/clock", "every node must reach the same state from the same log"},
	{"witnessd/leader", grpc, "a decision must not depend on the transport"},
	{"witnessd/leader", raft, "raftstore handles the library's pitfalls in one place"},
	{"witnessd/rpc/...", raft, "raftstore handles the library's pitfalls in one place"},
	{"agent/engine/...", grpc, "an engine talks only to its database"},
	{"agent/engine/...", protobuf, "an engine talks only to its database"},
	{"agent/fence/...", grpc, "a fence must close without the network"},
	{"client", "witnessd/...", "other programs import the client"},
	{"client", "agent/...", "other programs import the client"},
	// Of witnessctl, only the playground contains a node and an agent.
	{"cmd/witnessctl/cli", "witnessd/...", "it must talk to nodes of another release"},
	{"cmd/witnessctl/cli", "agent/...", "it must talk to agents of another release"},
	{"cmd/witness-agent/...", "witnessd/...", "a database host needs no witness code"},
	{"cmd/witnessd/...", "agent/...", "a node needs no database driver"},
}

// agentParts are the parts of the agent. Its loop connects them, so that each can be read and tested alone.
var agentParts = []string{"fencing", "routing", "health", "operations", "upkeep"}

func listPartBans() (list []ban) {
	for _, from := range agentParts {
		list = append(list, ban{"agent/" + from, "agent", "the loop passes a value in, and gets events back"})
		for _, on := range agentParts {
			if on != from {
				list = append(list, ban{"agent/" + from, "agent/" + on, "connect them in agent/instance.go"})
			}
		}
	}
	return list
}

// A border names the only packages that may import a package directly.
type border struct {
	around string
	from   []string
	why    string
}

var borders = []border{
	engineBorder("postgres/...", "agent/routing/pooler", "cmd/witness-agent/agentcmd"),
	engineBorder("mariadb/..."),
	engineBorder("sqlserver/...", "cmd/witness-agent/agentcmd", "cmd/witness-agent/setup"),
	engineBorder("demo/...", "cmd/demodb", "cmd/witnessctl/playground"),
	{"agent/link/transport", []string{"agent/link/..."}, "use package link"},
	{"witnessd/rpc/admin", []string{"witnessd/rpc"}, "every call must pass the server's check of rights"},
	{"witnessd/rpc/agents", []string{"witnessd/rpc"}, "every call must pass the server's check of rights"},
	{"witnessd/rpc/backend", []string{"witnessd/rpc/..."}, "use package rpc"},
	{"witnessd/rpc/convert", []string{"witnessd/rpc/..."}, "only the gRPC server converts"},
}

// engineBorder admits the engine itself, the registry, the configuration, and the given users of its own tools.
func engineBorder(engine string, others ...string) border {
	around := "agent/engine/" + engine
	return border{
		around, append(others, around, "agent/engine/registry", "agent/config"),
		"only the registry knows engines by name: ask for a capability",
	}
}

// findCrossings returns every import that crosses a border, in a stable order.
func findCrossings(borders []border, g graph) []string {
	var found []string
	packages := slices.Sorted(maps.Keys(g))
	for _, b := range borders {
		isInside := func(pkg string) bool { return isOurs(pkg) && matches(b.around, pkg) }
		if !slices.ContainsFunc(packages, isInside) {
			found = append(found, b.around+": no such package: correct the rule that names it")
		}
		for _, pkg := range packages {
			isAdmitted := slices.ContainsFunc(b.from, func(from string) bool { return matches(from, pkg) })
			if i := slices.IndexFunc(g[pkg], isInside); i >= 0 && !isAdmitted && !isTestSupport(pkg) {
				found = append(found, fmt.Sprintf("%s must not import %s: %s", pkg, g[pkg][i], b.why))
			}
		}
	}
	return found
}

func TestCrossings(t *testing.T) {
	borders := []border{{"store/...", []string{"server"}, "ask the server"}}
	expectViolation(t, findCrossings(borders, graph{"./store": nil, "./server": {"./store"}}), "")
	expectViolation(t, findCrossings(borders, graph{"./store": nil, "./test/lab": {"./store"}}), "")
	expectViolation(t, findCrossings(borders, graph{"./store/a": nil, "./cli": {"./store/a"}}), "./cli must not import")
	expectViolation(t, findCrossings(borders, graph{"./server": nil}), "no such package")
}

func TestImports(t *testing.T) {
	for _, goos := range []string{"linux", "windows"} {
		t.Run(goos, func(t *testing.T) {
			g := listImports(t, goos)
			found := findViolations(pure, slices.Concat(bans, listPartBans()), g)
			for _, v := range append(found, findCrossings(borders, g)...) {
				t.Error(v)
			}
		})
	}
}

// graph maps each package to its direct imports, without those of tests. Our own packages begin with "./", so that
// none is mistaken for one of the standard library.
type graph map[string][]string

func listImports(t *testing.T, goos string) graph {
	t.Helper()
	// -e leaves build errors to the compiler.
	cmd := exec.CommandContext(t.Context(), "go", "list", "-e", "-deps", "-f", `{{.ImportPath}} {{join .Imports " "}}`, "./...")
	cmd.Env = append(os.Environ(), "GOOS="+goos, "CGO_ENABLED=0")
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	g := graph{}
	for line := range strings.Lines(strings.ReplaceAll(string(out), module, ".")) {
		fields := strings.Fields(line)
		g[fields[0]] = fields[1:]
	}
	return g
}

func isOurs(pkg string) bool { return strings.HasPrefix(pkg, "./") }

// isTestSupport reports whether pkg is in test/.
func isTestSupport(pkg string) bool { return strings.HasPrefix(pkg, "./test/") }

func matches(pattern, pkg string) bool {
	pkg = strings.TrimPrefix(pkg, "./")
	dir, recursive := strings.CutSuffix(pattern, "/...")
	return pkg == dir || recursive && strings.HasPrefix(pkg, dir+"/")
}

// findViolations returns every broken rule, in a stable order. It also reports a rule about a package that does not
// exist, which would otherwise pass forever after a rename.
func findViolations(pure []string, bans []ban, g graph) []string {
	var found []string
	selectPackages := func(pattern string) []string {
		list := slices.DeleteFunc(slices.Sorted(maps.Keys(g)), func(pkg string) bool {
			return !isOurs(pkg) || isTestSupport(pkg) || pattern != "" && !matches(pattern, pkg)
		})
		if len(list) == 0 {
			found = append(found, pattern+": no such package: correct the rule that names it")
		}
		return list
	}
	for _, pkg := range selectPackages("") {
		for _, imported := range g[pkg] {
			if isTestSupport(imported) || matches("testing/...", imported) {
				found = append(found, fmt.Sprintf("%s must not import %s: only tests may", pkg, imported))
			}
		}
	}
	for _, pattern := range pure {
		for _, pkg := range selectPackages(pattern) {
			for _, imported := range g[pkg] {
				if !slices.Contains(pureStd, imported) && !slices.Contains(pure, strings.TrimPrefix(imported, "./")) {
					found = append(found, fmt.Sprintf("%s must not import %s: it is pure", pkg, imported))
				}
			}
		}
	}
	for _, b := range bans {
		for _, pkg := range selectPackages(b.from) {
			if chain := g.findChain(pkg, b.on); chain != nil {
				found = append(found, fmt.Sprintf("%s must not need %s: %s", pkg, strings.Join(chain, ", which needs "), b.why))
			}
		}
	}
	return found
}

// findChain returns the shortest chain of imports from a package to one that matches on, or nil.
func (g graph) findChain(from, on string) []string {
	importer := map[string]string{from: ""}
	for queue := []string{from}; len(queue) > 0; queue = queue[1:] {
		for _, next := range g[queue[0]] {
			if _, seen := importer[next]; seen {
				continue
			}
			importer[next] = queue[0]
			queue = append(queue, next)
			if !matches(on, next) {
				continue
			}
			var chain []string
			for at := next; at != from; at = importer[at] {
				chain = append(chain, at)
			}
			slices.Reverse(chain)
			return chain
		}
	}
	return nil
}

func TestViolations(t *testing.T) {
	bans := []ban{{"server/...", "example.com/net/...", "no network"}}
	for _, tt := range []struct {
		name string
		g    graph
		want string // a part of the only violation; "" for none
	}{
		{"all allowed", graph{"./server": {"./pure", "os"}, "./pure": {"time"}}, ""},
		{"impure standard package", graph{"./pure": {"time", "os"}}, "./pure must not import os"},
		{"impure library", graph{"./pure": {"example.com/x"}}, "must not import example.com/x"},
		{"ours, named like a standard package", graph{"./pure": {"./time"}}, "must not import ./time"},
		{"library of a similar name", graph{"./server": {"example.com/netx"}}, ""},
		{"test package", graph{"./server": {"./test/fake/store"}}, "only tests may"},
		{"testing", graph{"./server": {"testing/synctest"}}, "only tests may"},
		{"suites are exempt", graph{"./test/demo": {"./test/fake/store", "testing"}}, ""},
		{
			"indirect dependency",
			graph{"./server/a": {"./store"}, "./store": {"example.com/raft"}, "example.com/raft": {"example.com/net"}},
			"./server/a must not need ./store, which needs example.com/raft, which needs example.com/net: no network",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			g := graph{"./pure": nil, "./server": nil}
			maps.Copy(g, tt.g)
			expectViolation(t, findViolations([]string{"pure"}, bans, g), tt.want)
		})
	}
	expectViolation(t, findViolations([]string{"pure"}, bans, graph{"./pure": nil}), "server/...: no such package")
	expectViolation(t, findViolations([]string{"pure"}, bans, graph{"./server": nil}), "pure: no such package")
}

// expectViolation compares what a check found with the one fault that was planted.
func expectViolation(t *testing.T, got []string, want string) {
	t.Helper()
	switch {
	case want == "" && len(got) > 0:
		t.Errorf("found %q, want nothing", got)
	case want != "" && (len(got) != 1 || !strings.Contains(got[0], want)):
		t.Errorf("found %q, want only %q", got, want)
	}
}
