package main

import (
	_ "embed" // for the texts
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/test/internal/report"
)

// The closing sections of the pages, which explain the figures.
var (
	//go:embed measured.md
	measuredPairs string
	//go:embed measured-sites.md
	measuredSites string
)

// renderPage renders the page of replicas and sites if the file is named so, and otherwise that of the engine's pairs.
func (s suite) renderPage() string {
	sites := strings.Contains(filepath.Base(s.doc), "replicas")
	page, title := report.Page{Foot: measuredPairs, Columns: []string{s.config.Engine}}, ""
	if sites {
		page, title = report.Page{Foot: measuredSites, Columns: []string{postgres, mariadb}}, " of replicas and sites"
	} else if s.config.Engine == mariadb {
		title = " of MariaDB"
	}
	page.Head = "# Failure matrix" + title + "\n\n<!-- written by test/e2e/explore; edit that, not this file -->\n"
	var records []report.Record
	for _, w := range append(matrixRows(s.options), row{name: randomRow, text: "plans drawn from seeds"}) {
		if (w.group == "sites") != sites {
			continue
		}
		line := report.Row{Name: w.name, Text: w.text, Expected: w.decision.text, Limits: w.limits}
		if w.unfit != "" {
			line.Expected, line.Columns = "does not apply: "+w.unfit, []string{}
		}
		page.Rows = append(page.Rows, line)
		for _, engine := range page.Columns {
			s.config.Engine = engine
			records = append(records, s.store.Named(s.nameRecord(w))...)
		}
	}
	return page.Render(records)
}
