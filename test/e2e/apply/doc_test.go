// Package apply runs the guide "Pairs from git" against a real witness and PostgreSQL. It needs the build tag long.
package apply
