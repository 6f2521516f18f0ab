package main

import (
	"bytes"
	"compress/gzip"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"strings"
	"text/template"
)

// yumDir is where yum and dnf look for a repository's metadata.
const yumDir = "repodata"

//go:embed yum.tmpl
var yumTemplates string

// A yumList is one of the metadata files that repomd.xml names.
type yumList struct {
	Type          string
	Plain, Zipped artifact
}

// writeYumIndex makes the release a yum repository.
func (r release) writeYumIndex(ctx context.Context, rpms []builtPackage) error {
	templates, err := template.New("").Funcs(template.FuncMap{"committed": r.version.time.Unix}).Parse(yumTemplates)
	if err != nil {
		return err
	}
	var lists []yumList
	for _, name := range []string{"primary", "filelists", "other"} {
		var plain, zipped bytes.Buffer
		if err := templates.ExecuteTemplate(&plain, name, rpms); err != nil {
			return err
		}
		zipper := gzip.NewWriter(&zipped)
		_, err := zipper.Write(plain.Bytes())
		if err := errors.Join(err, zipper.Close()); err != nil {
			return err
		}
		list := yumList{name, artifact{Content: plain.Bytes()}, artifact{Content: zipped.Bytes()}}
		// With the checksum in the name, a cache cannot serve the list of an earlier release.
		list.Zipped.Path = fmt.Sprintf("%s/%s-%s.xml.gz", yumDir, list.Zipped.SHA256(), name)
		if err := r.writeArtifacts(list.Zipped); err != nil {
			return err
		}
		lists = append(lists, list)
	}
	var index bytes.Buffer
	if err := templates.ExecuteTemplate(&index, "repomd", lists); err != nil {
		return err
	}
	const path = yumDir + "/repomd.xml"
	return r.writeSigned(ctx, artifact{path, index.Bytes()}, "--detach-sign", path+".asc")
}

// Summary returns the first line of the description.
func (p builtPackage) Summary() string {
	summary, _, _ := strings.Cut(p.Description, "\n")
	return summary
}

// InstalledBytes returns the size of the package's files.
func (p builtPackage) InstalledBytes() (size int64) {
	for _, file := range p.Contents {
		size += file.Size()
	}
	return size
}
