package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/witnessd/witnessd/internal/view/clientconfig"
	"github.com/witnessd/witnessd/test/lab"
)

// nodeModules is filled by deploy/ci/unpack-node-postgres.
const nodeModules = "/var/cache/witnessd-tests/node-postgres/usr/share/nodejs"

// libraries are the applications with pools. driver is the name in package clientconfig.
var libraries = []struct{ name, driver string }{
	{"HikariCP", "jdbc"}, {"SQLAlchemy", "sqlalchemy"}, {"node-postgres", "node-postgres"}, {"pgx", "pgx"},
}

// application is a program from testdata with one pool for each route. For every line "ID POOL SQL" it runs one
// transaction, concurrently and without a retry, and prints the ID with "ok" or an error.
type application struct {
	*lab.Program
	waiting sync.Map // chan string, by ID
}

// pool is an application's connections on one route.
type pool struct {
	*application
	name  string // from clientName
	route route
	index int
}

// clientName identifies an application on a route, in histories and records.
func clientName(application, route string) string { return application + " via " + route }

func (l *appLab) startPools(ctx context.Context) error {
	for _, library := range libraries {
		if !slices.Contains(clientconfig.Drivers(l.Spec.Engine), library.driver) {
			continue
		}
		a := &application{}
		var settings []string
		for _, r := range l.routes {
			if library.driver == "node-postgres" && !r.hasOneAddress() {
				continue
			}
			text, err := r.formatSettings(library.driver)
			if err != nil {
				return err
			}
			l.pools = append(l.pools, pool{a, clientName(library.name, r.name), r, len(settings)})
			settings = append(settings, text)
		}
		command, err := l.buildCommand(ctx, library.driver, settings)
		if err != nil {
			return err
		}
		if a.Program, err = lab.StartProgram(ctx, l.Outside(), os.Stderr, l.withLogin(command...)...); err != nil {
			return err
		}
		go a.deliverResults()
	}
	return nil
}

func (l *appLab) buildCommand(ctx context.Context, driver string, settings []string) ([]string, error) {
	switch driver {
	case "jdbc":
		java := lab.Java(testdata, "HikariCP.jar", "slf4j-api.jar", "slf4j-nop.jar", "postgresql.jar",
			"mariadb-java-client.jar")
		return slices.Concat(java, []string{testdata + "Pools.java"}, settings), nil
	case "sqlalchemy":
		return append([]string{"/usr/bin/python3", testdata + "pools.py"}, settings...), nil
	case "node-postgres":
		return append([]string{"NODE_PATH=" + nodeModules, "node", testdata + "pools.js"}, settings...), nil
	}
	// The settings of pgx are source code.
	build := []string{"go", "build", "-ldflags=-s", "-o", l.path("pgx"), l.path("pools.go")}
	err := lab.RunProgram(ctx, "cp", testdata+"pools.go", l.Dir())
	for i, code := range settings {
		name := fmt.Sprint("connect", i)
		source := fmt.Appendf(nil, "package main\n%s\nfunc init() { addPool(\"%d\", %s) }\n",
			strings.Replace(code, "func connect", "func "+name, 1), i, name)
		build = append(build, l.path(name+".go"))
		err = errors.Join(err, os.WriteFile(l.path(name+".go"), source, 0o600))
	}
	return []string{l.path("pgx")}, errors.Join(err, lab.RunProgram(ctx, build...))
}

func (a *application) deliverResults() {
	for line := range a.Lines {
		id, result, _ := strings.Cut(line, " ")
		if reply, ok := a.waiting.LoadAndDelete(id); ok {
			reply.(chan string) <- result
		}
	}
}

// commit runs one transaction. It is safe for concurrent use.
func (p pool) commit(ctx context.Context, id int64, sql string) error {
	reply := make(chan string, 1)
	p.waiting.Store(strconv.FormatInt(id, 10), reply)
	if _, err := fmt.Fprintln(p.Input, id, p.index, sql); err != nil {
		return fmt.Errorf("the application has exited: %w", err)
	}
	select {
	case <-ctx.Done():
		return errors.New("the request hangs")
	case result := <-reply:
		if result != "ok" {
			return errors.New(result)
		}
		return nil
	}
}
