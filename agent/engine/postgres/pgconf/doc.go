// Package pgconf parses and edits PostgreSQL's configuration files, and defines the files and settings that the agent
// owns.
package pgconf
