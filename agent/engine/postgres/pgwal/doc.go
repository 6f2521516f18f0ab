// Package pgwal models LSNs, WAL segments, timeline histories and pg_control.
package pgwal
