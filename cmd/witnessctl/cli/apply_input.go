package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/cmd/witnessctl/manifest"
	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// maxManifestBytes limits all files together, in case the wrong directory was named.
const maxManifestBytes = 64 << 20

// readManifests also returns a warning for each file that looks like a list of pairs, but is skipped for its name.
func readManifests(paths []string, stdin io.Reader) (files []manifest.File, warnings []string, _ error) {
	size := 0
	for _, path := range paths {
		names, skipped, err := listManifests(path)
		if err != nil {
			return nil, nil, err
		}
		for _, name := range skipped {
			if raw, err := configfile.ReadRaw(name); err == nil && manifest.HasPairs(raw) {
				warnings = append(warnings, name+" is skipped: only .yaml, .yml and .json files that are not hidden are read")
			}
		}
		for _, name := range names {
			f, err := readManifest(name, stdin)
			if err != nil {
				return nil, nil, err
			}
			if size += len(f.Content); size > maxManifestBytes {
				return nil, nil, fmt.Errorf("the files exceed the limit of %d MiB at %s", maxManifestBytes>>20, name)
			}
			files = append(files, f)
		}
	}
	return files, warnings, nil
}

func readManifest(name string, stdin io.Reader) (manifest.File, error) {
	if name != "-" {
		raw, err := configfile.ReadRaw(name)
		return manifest.File{Name: name, Content: raw}, err
	}
	raw, err := io.ReadAll(io.LimitReader(stdin, configfile.MaxSize+1))
	if len(raw) > configfile.MaxSize {
		err = fmt.Errorf("standard input is larger than the limit of %d MiB", configfile.MaxSize>>20)
	}
	return manifest.File{Name: "stdin", Content: raw}, err
}

// listManifests returns path itself or, for a directory, the YAML and JSON files below it that are not hidden. skipped
// lists the other regular files, except those in hidden directories such as .git.
func listManifests(path string) (names, skipped []string, _ error) {
	if info, _ := os.Stat(path); path == "-" || info == nil || !info.IsDir() {
		return []string{path}, nil, nil
	}
	var w manifestWalker
	if err := w.walk(path); err != nil {
		return nil, nil, fmt.Errorf("read the directory %s: %w", path, err)
	}
	if len(w.names) == 0 {
		return nil, nil, fmt.Errorf("%s has no .yaml, .yml or .json files", path)
	}
	return w.names, w.skipped, nil
}

// manifestWalker follows symbolic links, and reads each directory only once.
type manifestWalker struct {
	visited        []os.FileInfo
	names, skipped []string
}

func (w *manifestWalker) walk(dir string) error {
	self, err := os.Stat(dir)
	if err != nil || slices.ContainsFunc(w.visited, func(v os.FileInfo) bool { return os.SameFile(v, self) }) {
		return err
	}
	w.visited = append(w.visited, self)
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		path := filepath.Join(dir, entry.Name())
		hidden := strings.HasPrefix(entry.Name(), ".")
		switch info, err := os.Stat(path); {
		case hidden && !entry.Type().IsRegular():
		case err != nil: // A broken link may stand for a directory of pairs.
			return err
		case info.IsDir():
			if err := w.walk(path); err != nil {
				return err
			}
		case !hidden && slices.Contains([]string{".yaml", ".yml", ".json"}, strings.ToLower(filepath.Ext(path))):
			w.names = append(w.names, path)
		case info.Mode().IsRegular():
			w.skipped = append(w.skipped, path)
		}
	}
	return nil
}

// livePairs holds the witness's pairs by name.
type livePairs map[string]*witnessv1.Pair

// trialWaitTimeout exceeds the time after which the witness keeps or rolls back a change of settings.
const trialWaitTimeout = 30 * time.Second

func isOnTrial(p *witnessv1.Pair) bool { return p.GetShared().GetTrial() }

// readLivePairs returns the pairs as a quorum confirms them. It waits for settings that may still be rolled back.
func (r *runner) readLivePairs(ctx context.Context) (livePairs, error) {
	a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ListPairs, &witnessv1.ListPairsRequest{})
	if err != nil {
		return nil, err
	}
	if asOf := a.GetAsOf(); asOf == nil || asOf.GetStale() {
		return nil, &client.UnavailableError{Attempts: []client.Attempt{{
			Endpoint: asOf.GetNode(), Detail: "answered from its own state, which may be out of date",
		}}}
	}
	view.SetAsOf(a.GetPairs(), a.GetAsOf())
	bounded, cancel := context.WithTimeout(ctx, trialWaitTimeout)
	defer cancel()
	pairs := livePairs{}
	for _, p := range a.GetPairs() {
		pairs[p.GetName()] = r.pollPair(bounded, p, trialWaitTimeout, isOnTrial)
	}
	return pairs, ctx.Err()
}
