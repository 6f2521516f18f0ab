// Package docs tests that whatever the manual cites exists: pages and anchors, commands, flags, configuration keys,
// rows of the failure matrix, make targets, source files and identifiers.
package docs
