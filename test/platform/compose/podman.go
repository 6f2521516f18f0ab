//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/testenv"
)

const (
	socket         = "/run/podman.sock"
	rootFileSystem = "/var/cache/witnessd-tests/machine/bookworm-containers"
	commandTimeout = 10 * time.Minute
)

// execute returns a command's standard output. An error includes all of its output.
func execute(ctx context.Context, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Stderr, cmd.WaitDelay = &stderr, time.Second
	out, err := cmd.Output()
	if err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return string(out), fmt.Errorf("%s: %w\n%s%s", strings.Join(args, " "), err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

func podman(ctx context.Context, args ...string) error {
	_, err := execute(ctx, append([]string{"podman"}, args...)...)
	return err
}

func (l *lab) compose(ctx context.Context, args ...string) error {
	_, err := execute(ctx, append([]string{"docker-compose", "--file", "deploy/compose/" + l.file}, args...)...)
	return err
}

// resource returns the name of one of the project's networks or volumes.
func (l *lab) resource(name string) string { return "witness-" + l.name + "_" + name }

func (l *lab) container(service string) string { return "witness-" + l.name + "-" + service + "-1" }

// execIn runs a command in a service's container.
func (l *lab) execIn(ctx context.Context, service string, args ...string) (string, error) {
	return execute(ctx, append([]string{"podman", "exec", l.container(service)}, args...)...)
}

// startPodman builds the images, removes what a killed run has left, and serves Docker's API.
func (l *lab) startPodman(ctx context.Context) error {
	if err := errors.Join(l.removeAll(ctx), l.buildImages(ctx), buildFromArchive(ctx)); err != nil {
		return err
	}
	service := exec.CommandContext(context.WithoutCancel(ctx), "podman", "system", "service", "--time=0", "unix://"+socket)
	if err := service.Start(); err != nil {
		return err
	}
	return testenv.Poll(ctx, time.Minute, func() error {
		_, err := os.Stat(socket)
		return err
	})
}

func (l *lab) removeAll(ctx context.Context) error {
	return errors.Join(podman(ctx, "rm", "--all", "--force", "--time=0"), podman(ctx, "volume", "prune", "--force"),
		podman(ctx, "network", "prune", "--force"))
}

// buildImages gives the stand-ins the names of the official images, and builds ours as the Compose files do.
func (l *lab) buildImages(ctx context.Context) error {
	if podman(ctx, "image", "exists", "localhost/debian") != nil {
		if _, err := execute(ctx, "bash", "-o", "pipefail", "-c", `tar -C "$0" -c . | podman import - localhost/debian`,
			rootFileSystem); err != nil {
			return fmt.Errorf("%w; run make tools FOR=compose", err)
		}
	}
	build := []string{"build", "--pull=never", "--network=none", "--layers", "--format=docker"}
	for target, tag := range map[string]string{l.name: l.base, "haproxy": "haproxy:lts", "golang": "golang:1.27"} {
		if err := podman(ctx, append(build, "--target", target, "--tag", "docker.io/library/"+tag,
			"test/platform/compose/testdata")...); err != nil {
			return err
		}
	}
	build = append(build, "--file", "deploy/container/Containerfile", "--build-arg", "PROGRAMS=source")
	for _, variable := range []string{"GOROOT", "GOCACHE", "GOMODCACHE"} {
		dir, err := execute(ctx, "go", "env", variable)
		if err != nil {
			return err
		}
		build = append(build, "--volume", dir+":/"+strings.ToLower(variable))
	}
	if err := podman(ctx, append(build, "--tag", "localhost/witnessd", ".")...); err != nil {
		return err
	}
	return podman(ctx, append(build, "--tag", "localhost/witnessd-"+l.name, "--target", "host", "--build-arg",
		"BASE=docker.io/library/"+l.base, ".")...)
}

// buildFromArchive checks the Containerfile's default source, which no Compose file uses. The programs are empty files.
func buildFromArchive(ctx context.Context) error {
	_, err := execute(ctx, "bash", "-ec", `dir=$(mktemp -d); trap 'rm -r "$dir"' EXIT
		mkdir "$dir/release"; touch "$dir"/release/{witnessd,witnessctl}; tar -C "$dir" -czf "$dir/release.tar.gz" release
		podman build --pull=never --file deploy/container/Containerfile --build-arg ARCHIVE=release.tar.gz "$dir"`)
	return err
}

// describe returns what explains a failure.
func (l *lab) describe(ctx context.Context) string {
	shown, err := l.execIn(ctx, "console", "witnessctl", "pair", "show", pairName)
	parts := []string{fmt.Sprint(shown, err)}
	for _, service := range []string{"provision", "pair", "db", "db1", "db2"} {
		log, _ := execute(ctx, "bash", "-c", `podman logs --tail 30 "$0" 2>&1`, l.container(service))
		parts = append(parts, "--- "+service, log)
	}
	return strings.Join(parts, "\n")
}
