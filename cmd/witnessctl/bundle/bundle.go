// Package bundle collects diagnostic files into one archive, within limits on time and size.
//
// A bundle holds only what an allowlist names: fields of the API, configuration keys, database settings and log
// attributes. Anything that is added later stays out until someone lists it. Text that may quote another program or a
// user is reduced to known phrases, unless it is asked for. Names, addresses and paths count as harmless, so a secret
// that is used as one stays.
package bundle

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"time"
)

// Limits of one file, in bytes. The pairs of a large fleet need most of the second.
const (
	maxTextSize = 2 << 20
	maxJSONSize = 64 << 20
)

// Source produces one file.
type Source struct {
	Name string
	// Collect writes the content. What it has written is kept even if it fails. Its error enters the bundle.
	Collect func(ctx context.Context, w io.Writer) error
	// Filter reduces the content to what is harmless. It is nil only if Collect writes nothing else.
	Filter func(content []byte) ([]byte, error)
}

// File is the filtered result of a source.
type File struct {
	Name    string `json:"name"`
	Size    int    `json:"bytes"`             // 0: not collected
	Problem string `json:"problem,omitempty"` // why it is missing or incomplete

	content      []byte
	wholeProblem string // Problem before filtering, if that applies; never for the archive
}

// filteredError is a failure whose message may hold a secret. Error returns only what may enter the archive.
type filteredError struct{ kept, whole string }

func (e *filteredError) Error() string { return e.kept }

// RevealProblems returns the files with their problems unfiltered, for the user's own terminal.
func RevealProblems(files []File) []File {
	files = slices.Clone(files)
	for i, f := range files {
		files[i].Problem = cmp.Or(f.wholeProblem, f.Problem)
	}
	return files
}

type result struct {
	content []byte
	err     error
}

// Collect runs all sources at once. When ctx ends it abandons those that have not finished, because a read from a hung
// disk cannot be interrupted.
func Collect(ctx context.Context, sources []Source) []File {
	pending := make([]chan result, len(sources))
	for i, s := range sources {
		pending[i] = make(chan result, 1)
		go func() { pending[i] <- s.run(ctx) }()
	}
	var files []File
	for i, done := range pending {
		r := awaitResult(ctx, done)
		f := File{Name: sources[i].Name, Size: len(r.content), content: r.content}
		if r.err != nil {
			f.Problem = oneLine(r.err.Error())
		}
		if e, ok := errors.AsType[*filteredError](r.err); ok {
			f.wholeProblem = oneLine(strings.Replace(r.err.Error(), e.kept, e.whole, 1))
		}
		files = append(files, f)
	}
	return files
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

func awaitResult(ctx context.Context, done <-chan result) result {
	select {
	case r := <-done:
		return r
	case <-ctx.Done():
		if len(done) > 0 {
			return <-done
		}
		return result{err: errors.New("it did not finish in time")}
	}
}

func (s Source) run(ctx context.Context) result {
	kind := path.Ext(s.Name)
	out := &tailBuffer{limit: maxTextSize}
	if kind == ".json" {
		out.limit = maxJSONSize
	}
	err := s.Collect(ctx, out)
	content, truncated := out.lastLines()
	switch {
	case truncated && (kind == ".json" || kind == ".yaml"): // a part would not be valid
		return result{err: fmt.Errorf("it is larger than %d MiB", out.limit>>20)}
	case truncated:
		err = errors.Join(err, fmt.Errorf("only its last %d MiB were kept", out.limit>>20))
	case len(content) == 0 && err == nil:
		err = errors.New("it is empty")
	}
	if s.Filter != nil && len(content) > 0 {
		var failed error
		if content, failed = s.Filter(content); failed != nil {
			return result{err: errors.Join(err, failed)}
		}
	}
	return result{content: content, err: err}
}

// tailBuffer keeps the end of what is written to it.
type tailBuffer struct {
	limit     int
	kept      bytes.Buffer
	truncated bool
}

func (t *tailBuffer) Write(p []byte) (int, error) {
	t.kept.Write(p)
	if over := t.kept.Len() - t.limit; over > 0 {
		t.kept.Next(over)
		t.truncated = true
	}
	return len(p), nil
}

// lastLines omits a truncated first line, whose rest could pass for a line of our own.
func (t *tailBuffer) lastLines() (lines []byte, truncated bool) {
	if lines = t.kept.Bytes(); t.truncated {
		_, lines, _ = bytes.Cut(lines, []byte("\n"))
	}
	return lines, t.truncated
}

// Summarize lists what was collected and what was not. Files with the same problem share an entry.
func Summarize(files []File) string {
	var headings []string
	names := map[string]string{}
	for _, f := range files {
		heading := "collected"
		if f.Size == 0 {
			heading = "not collected: " + f.Problem
		} else if f.Problem != "" {
			heading = "collected in part: " + f.Problem
		}
		if names[heading] == "" {
			headings = append(headings, heading)
		}
		names[heading] += "  " + f.Name + "\n"
	}
	var b strings.Builder
	for _, heading := range headings {
		b.WriteString(heading + "\n" + names[heading])
	}
	return b.String()
}

// WriteArchive writes the files below dir as a compressed tar archive, with a summary that ends with omissions.
func WriteArchive(w io.Writer, dir string, at time.Time, files []File, omissions string) error {
	compressed := gzip.NewWriter(w)
	archive := tar.NewWriter(compressed)
	contents := File{Name: "CONTENTS.txt", content: []byte(Summarize(files) + omissions)}
	for _, f := range append([]File{contents}, files...) {
		if len(f.content) == 0 {
			continue
		}
		header := &tar.Header{
			Name: path.Join(dir, f.Name), Mode: 0o600, Size: int64(len(f.content)), ModTime: at.Truncate(time.Second),
		}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		if _, err := archive.Write(f.content); err != nil {
			return err
		}
	}
	return errors.Join(archive.Close(), compressed.Close())
}
