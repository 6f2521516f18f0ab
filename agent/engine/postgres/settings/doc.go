// Package settings validates and applies the settings and pg_hba.conf rules of "witnessctl pair configure".
package settings
