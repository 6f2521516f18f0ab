// Package owner acts as the operating system's user who owns a database: it looks that user up, connects as it, and
// writes files into directories that belong to it.
package owner
