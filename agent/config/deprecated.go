package config

import "github.com/witnessd/witnessd/proto/identity"

// CloseAtRest is the former name of [Config.RestrictPermissions].
//
// Deprecated: use [Config.RestrictPermissions].
func (c Config) CloseAtRest() (closed []string, err error) { return c.RestrictPermissions() }

// OpenAtRest is the former name of [Config.ExposedFiles].
//
// Deprecated: use [Config.ExposedFiles].
func (c Config) OpenAtRest() (open []string, err error) { return c.ExposedFiles() }

// IsOf is the former name of [Config.CheckCertificateHost].
//
// Deprecated: use [Config.CheckCertificateHost].
func (c Config) IsOf(k *identity.Keeper) error { return c.CheckCertificateHost(k) }

// Discover is [DiscoverAlsoIn] without a further directory.
//
// Deprecated: use [DiscoverAlsoIn].
func Discover() ([]Instance, error) { return DiscoverAlsoIn("") }
