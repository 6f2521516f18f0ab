// Command goapi fails if a Go program that compiled against the last release would no longer compile. It compares the
// module with a stored list of that release's exported declarations, so a clone does not need the release's commit.
// Whatever is exported must be kept forever, so it also fails on a new name outside client and proto, unless a file in
// testdata/added gives a reason.
//
//	go run ./test/static/goapi               compare
//	go run ./test/static/goapi -store DIR    replace the list with that of the release checked out in DIR
//
// golang.org/x/exp/apidiff cannot be used: it reports a type that moved behind an alias as a break, and then does not
// compare that type's fields and methods.
package main

import (
	"flag"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
)

const releasedPath = "test/static/goapi/testdata/released.txt"

// mayChange matches the declarations that a release may change. Only generated code implements a gRPC client interface,
// so it may gain methods. ledger.Level is the version of the log format. The suites in test/ never declared a name.
var mayChange = regexp.MustCompile(`^(interface proto/gen/\S+ServiceClient|value witnessd/ledger\.Level) |` +
	`^package test/(api|backups|crash|docs|haproxy|logical|mariadbupgrade|protocol|upgrade|whole)$`)

func main() {
	store := flag.String("store", "", "`directory` of a release whose API replaces the stored one")
	flag.Parse()
	if err := run(*store); err != nil {
		fmt.Fprintln(os.Stderr, "goapi:", err)
		os.Exit(1)
	}
}

func run(store string) error {
	packages, err := loadPackages(store)
	if err != nil {
		return err
	}
	if store != "" {
		if err := os.RemoveAll(addedDir); err != nil {
			return err
		}
		return os.WriteFile(releasedPath, []byte(strings.Join(describeAPI(packages, nil), "\n")+"\n"), 0o644)
	}
	raw, err := os.ReadFile(releasedPath)
	if err != nil {
		return err
	}
	released := strings.Split(strings.TrimSpace(string(raw)), "\n")
	if broken := slices.DeleteFunc(findBreaks(packages, released), mayChange.MatchString); len(broken) > 0 {
		return fmt.Errorf("these released declarations are gone or changed; keep each as an alias or wrapper in its "+
			"package's deprecated.go:\n%s", strings.Join(broken, "\n"))
	}
	listed, err := readAdded(addedDir)
	if err != nil {
		return err
	}
	unlisted, unused := findAdditions(describeAPI(packages, nil), released, listed)
	if len(unlisted) > 0 {
		return fmt.Errorf("these names are newly exported, and every later release would have to keep them; unexport "+
			"each, move it to an internal package, or list it with a reason in %s:\n%s", addedDir, strings.Join(unlisted, "\n"))
	}
	if len(unused) > 0 {
		return fmt.Errorf("these names are not newly exported; remove them from %s:\n%s", addedDir,
			strings.Join(unused, "\n"))
	}
	fmt.Println("the exported Go API is compatible with the last release")
	return nil
}

// loadPackages returns the packages of the module in dir that another module can import.
func loadPackages(dir string) ([]*types.Package, error) {
	cmd := exec.Command("go", "list", "-export", "-f", "{{if .Export}}{{.ImportPath}} {{.Name}} {{.Export}}{{end}}",
		"./...")
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("list packages: %w", err)
	}
	exports := map[string]string{}
	for line := range strings.Lines(string(out)) {
		fields := strings.SplitN(strings.TrimSpace(line), " ", 3)
		if fields[1] != "main" && !strings.Contains(fields[0]+"/", "/internal/") {
			exports[fields[0]] = fields[2]
		}
	}
	loader := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exports[path])
	})
	var packages []*types.Package
	for _, path := range slices.Sorted(maps.Keys(exports)) {
		pkg, err := loader.Import(path)
		if err != nil {
			return nil, fmt.Errorf("load %s: %w", path, err)
		}
		packages = append(packages, pkg)
	}
	return packages, nil
}
