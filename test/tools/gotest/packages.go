package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var (
	testName  = regexp.MustCompile(`^(Test|Fuzz|Example)`)
	longTag   = regexp.MustCompile(`(?m)^//go:build .*\blong\b`)
	noRaceTag = regexp.MustCompile(`(?m)^//go:build !race$`)
	// testSupport matches the packages in test/ and in directories such as sqlservertest.
	testSupport = regexp.MustCompile(`test(/|$)`)
	// raceScope matches the long-running parts of the product.
	raceScope = regexp.MustCompile(
		`^(agent|client|raftstore|witnessd|cmd/witnessctl|internal/(console|sys))(/|$)`)
)

// goPackage is what go list reports about a package, and its tests.
type goPackage struct {
	ImportPath, Dir                                    string
	GoFiles, TestGoFiles, XTestGoFiles, Imports, Match []string
	TestImports, XTestImports                          []string
	tests                                              map[string][]string // by tier
	// runsPrograms is set if the tests may start the go command, whose inputs Go's cache of results does not see.
	runsPrograms bool
	// avoidsDetector is set if a test file is left out under the race detector.
	avoidsDetector bool
}

func (p *goPackage) path() string { return strings.TrimPrefix(p.ImportPath, module) }

func (p *goPackage) rank() int {
	if i := slices.Index(slowest, p.path()); i >= 0 {
		return i
	}
	return len(slowest)
}

// isConcurrent reports whether the package is tested with the race detector. Code that only computes is not.
func (p *goPackage) isConcurrent() bool {
	longRunning := raceScope.MatchString(p.path())
	return longRunning && slices.ContainsFunc(p.Imports, func(imported string) bool {
		return slices.Contains([]string{"context", "net", "net/http", "sync", "sync/atomic"}, imported)
	})
}

// isCoveredByRace reports whether the race tier runs everything that the full tier would.
func (p *goPackage) isCoveredByRace() bool { return p.isConcurrent() && !p.avoidsDetector }

// loadPackages assigns the tests of the matching packages to tiers. It reads the whole module, because a test may call
// package need through a helper elsewhere.
func loadPackages(patterns []string) ([]*goPackage, error) {
	const fields = "ImportPath,Dir,GoFiles,TestGoFiles,XTestGoFiles,Imports,TestImports,XTestImports,Match"
	cmd := exec.Command("go", append([]string{"list", "-tags=long", "-json=" + fields, module + "..."}, patterns...)...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("list the packages: %w", err)
	}
	var packages []*goPackage
	users, imports := map[string][]string{}, map[string][]string{}
	for listed := json.NewDecoder(bytes.NewReader(out)); listed.More(); {
		p := &goPackage{tests: map[string][]string{}}
		if err := listed.Decode(p); err != nil {
			return nil, fmt.Errorf("list the packages: %w", err)
		}
		for _, file := range slices.Concat(p.GoFiles, p.TestGoFiles, p.XTestGoFiles) {
			if err := p.readFile(file, users); err != nil {
				return nil, err
			}
		}
		imports[p.ImportPath] = p.Imports
		if slices.ContainsFunc(p.Match, func(m string) bool { return m != module+"..." }) {
			packages = append(packages, p)
		}
	}
	needs := map[string]bool{}
	for queue := []string{"need.E2E"}; len(queue) > 0; queue = queue[1:] {
		if name := queue[0]; !needs[name] {
			needs[name], queue = true, append(queue, users[name]...)
		}
	}
	for _, p := range packages {
		// All of them start in the first tier, because some have subtests that need only Go.
		p.tests["full"], p.tests["race"] = p.tests["test"], p.tests["test"]
		p.runsPrograms = importsExec(slices.Concat([]string{p.ImportPath}, p.TestImports, p.XTestImports), imports)
		p.tests["e2e"] = slices.DeleteFunc(slices.Clone(p.tests["test"]), func(t string) bool { return !needs[p.qualify(t)] })
	}
	return packages, nil
}

// importsExec reports whether the list has os/exec, or a test helper that leads to it.
// Package need only looks programs up, which Go's cache tracks.
func importsExec(list []string, imports map[string][]string) bool {
	return slices.ContainsFunc(list, func(pkg string) bool {
		if pkg == module+"test/need" {
			return false
		}
		return pkg == "os/exec" || testSupport.MatchString(pkg) && importsExec(imports[pkg], imports)
	})
}

func (p *goPackage) qualify(name string) string { return filepath.Base(p.Dir) + "." + name }

// readFile collects a file's tests, and adds its functions to users under each name that they mention. Going by names
// can put too many tests into e2e, which costs only time. If it misses one, summary fails the first tier.
func (p *goPackage) readFile(name string, users map[string][]string) error {
	source, err := os.ReadFile(filepath.Join(p.Dir, name))
	isTest := strings.HasSuffix(name, "_test.go")
	if err != nil || !isTest && !bytes.Contains(source, []byte(`"testing"`)) {
		return err
	}
	file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, name), source, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	tier := "test"
	if longTag.Match(source[:file.Package]) {
		tier = "long"
	}
	p.avoidsDetector = p.avoidsDetector || isTest && noRaceTag.Match(source[:file.Package])
	for _, declaration := range file.Decls {
		f, ok := declaration.(*ast.FuncDecl)
		if !ok {
			continue
		}
		if isTest && f.Recv == nil && testName.MatchString(f.Name.Name) {
			p.tests[tier] = append(p.tests[tier], f.Name.Name)
		}
		for node := range ast.Preorder(f) {
			var used string
			switch node := node.(type) {
			case *ast.Ident:
				used = p.qualify(node.Name)
			case *ast.SelectorExpr:
				used = fmt.Sprint(node.X, ".", node.Sel)
			default:
				continue
			}
			users[used] = append(users[used], p.qualify(f.Name.Name))
		}
	}
	return nil
}
