package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/test/lab"
)

const testdata = "test/e2e/drivers/testdata/"

// driver is a client program with one set of settings.
type driver struct {
	name    string
	command []string
	// readTimeout: the page says that long statements fail. canRaise: it also says how to allow one.
	readTimeout, canRaise bool
	// kernel: it runs on the machine with the page's kernel settings.
	kernel bool
	// control: it lacks the recommended settings and must hang. That proves that the fault is silent packet loss.
	control bool
}

// builder makes drivers from the page, with the addresses of a pair in place of db1 and db2.
type builder struct {
	page  lab.ManualPage
	hosts *strings.Replacer
	dir   string
	errs  []error
}

func (b *builder) block(heading, language string) string {
	block, err := b.page.Block(heading, language)
	b.errs = append(b.errs, err)
	return b.hosts.Replace(block)
}

func (b *builder) run(ctx context.Context, command ...string) {
	b.errs = append(b.errs, lab.RunProgram(ctx, command...))
}

func (b *builder) java(jar, url string) []string {
	return append(lab.Java(b.dir, jar), "Client", url)
}

func python(connect string) []string {
	return []string{"/usr/bin/python3", testdata + "client.py", connect}
}

func withoutReadTimeout(settings string) string {
	return regexp.MustCompile(`&socketTimeout=\d+|, read_timeout=\d+`).ReplaceAllString(settings, "")
}

func (b *builder) drivers(ctx context.Context, engine string) ([]driver, error) {
	b.run(ctx, "javac", "-d", b.dir, testdata+"Client.java")
	list := b.mariadbDrivers()
	if engine == "postgres" {
		list = b.postgresDrivers(ctx)
	}
	return list, errors.Join(b.errs...)
}

func (b *builder) postgresDrivers(ctx context.Context) []driver {
	connect, main, pgx := filepath.Join(b.dir, "connect.go"), filepath.Join(b.dir, "main.go"), filepath.Join(b.dir, "pgx")
	b.errs = append(b.errs, os.WriteFile(connect, []byte("package main\n"+b.block("pgx", "go")), 0o600))
	b.run(ctx, "cp", testdata+"pgx.go", main)
	b.run(ctx, "go", "build", "-o", pgx, main, connect)

	libpq := func(settings string) []string { return python("psycopg2.connect(" + strconv.Quote(settings) + ")") }
	conninfo, url := b.block("libpq", "text"), b.block("PostgreSQL JDBC", "text")
	bare, _, _ := strings.Cut(conninfo, " tcp_user_timeout")
	return []driver{
		{name: "libpq", command: libpq(conninfo)},
		{name: "pgx", command: []string{pgx}},
		{name: "JDBC", command: b.java("postgresql.jar", url), readTimeout: true, canRaise: true},
		{name: "JDBC, kernel settings", command: b.java("postgresql.jar", withoutReadTimeout(url)), kernel: true},
		{name: "libpq, default settings", command: libpq(bare), control: true},
	}
}

func (b *builder) mariadbDrivers() []driver {
	const jar = "mariadb-java-client.jar"
	url, call := b.block("MariaDB Connector/J", "text"), b.block("MariaDB Connector/C", "python")
	return []driver{
		{name: "Connector/C", command: python(call), readTimeout: true},
		{name: "Connector/C, kernel settings", command: python(withoutReadTimeout(call)), kernel: true},
		{name: "Connector/J", command: b.java(jar, url), readTimeout: true, canRaise: true},
		{name: "Connector/J, kernel settings", command: b.java(jar, withoutReadTimeout(url)), kernel: true},
		{name: "Connector/C, default settings", command: python(withoutReadTimeout(call)), control: true},
	}
}

// applyKernelSettings sets the page's sysctls in a client machine's network namespace.
func applyKernelSettings(page lab.ManualPage, machine *lab.ClientMachine) error {
	block, err := page.Block("Kernel settings", "ini")
	if err != nil {
		return err
	}
	return machine.Do(func() error {
		// Only settings below net.ipv4 belong to the namespace.
		for _, m := range regexp.MustCompile(`(?m)^net\.ipv4\.(\w+) = (\d+)$`).FindAllStringSubmatch(block, -1) {
			if err := os.WriteFile("/proc/sys/net/ipv4/"+m[1], []byte(m[2]), 0); err != nil {
				return err
			}
		}
		return nil
	})
}
