//go:build linux

package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// disks is the directory of the machines' disks. The base image is cached there by Debian release.
const disks = "/var/cache/witnessd-tests/machine"

// hierarchies lists the possible cgroup mount points. Each machine's systemd needs its own cgroup subtree.
var hierarchies = []string{"/sys/fs/cgroup/systemd", "/sys/fs/cgroup/unified", "/sys/fs/cgroup"}

// runPrefix and the process ID name everything that a run creates outside its namespaces.
const runPrefix = "run-"

func groupOf(dir string) string { return "witnessd-machine-" + filepath.Base(dir) }

// createRunDir creates a run's directory.
func createRunDir(suite string) (string, error) {
	dir := filepath.Join(disks, runPrefix+strconv.Itoa(os.Getpid()))
	if err := os.Mkdir(dir, 0o700); err != nil {
		return "", fmt.Errorf("create the machines' directory: %w", err)
	}
	return dir, os.Symlink(filepath.Join(disks, suite), filepath.Join(dir, "common"))
}

// cleanUpRun removes a run's directory and control groups; its processes are dead.
func cleanUpRun(dir string) error {
	err := os.RemoveAll(dir)
	for _, h := range hierarchies {
		var groups []string
		_ = filepath.WalkDir(filepath.Join(h, groupOf(dir)), func(name string, d fs.DirEntry, err error) error {
			if err == nil && d.IsDir() {
				groups = append(groups, name)
			}
			return nil // a group that is gone needs no removal
		})
		for _, group := range slices.Backward(groups) {
			err = errors.Join(err, os.Remove(group))
		}
	}
	return err
}

// removeLeftovers cleans up after runs that were killed.
func removeLeftovers() error {
	found, err := filepath.Glob(filepath.Join(disks, runPrefix+"*"))
	for _, dir := range found {
		pid, notOurs := strconv.Atoi(strings.TrimPrefix(filepath.Base(dir), runPrefix))
		if notOurs == nil && errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) {
			err = errors.Join(err, cleanUpRun(dir))
		}
	}
	return err
}
