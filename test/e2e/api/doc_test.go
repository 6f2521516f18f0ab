// Package api tests docs/reference/api.md: it runs the page's examples against a real witness, and generates the
// page's tables from the schema.
package api
