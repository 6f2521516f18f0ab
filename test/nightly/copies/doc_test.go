// Package copies follows the guide to checking a copy row by row, on pairs under load. Its tests run only with -tags
// long.
package copies
