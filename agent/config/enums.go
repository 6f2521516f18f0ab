package config

import (
	"strings"

	"github.com/witnessd/witnessd/agent/engine/registry"
	"github.com/witnessd/witnessd/agent/hook"
	"github.com/witnessd/witnessd/internal/configfile"
)

// Allowed values of enum keys.
func logLevels() []string   { return []string{"debug", "info", "warn", "error"} }
func logFormats() []string  { return []string{"text", "json"} }
func fenceLevels() []string { return []string{FenceAuto, FenceKernel, FenceGate, FenceWatchdog} }

// normalizeEnums converts enum values to their canonical spelling, such as INFO to info.
func (c *Config) normalizeEnums() {
	c.Log.Level = configfile.MatchWord(c.Log.Level, logLevels()...)
	c.Log.Format = configfile.MatchWord(c.Log.Format, logFormats()...)
	c.Fence.Level = configfile.MatchWord(c.Fence.Level, fenceLevels()...)
	if strings.EqualFold(c.Fence.Level, formerFenceLevel) {
		c.Fence.Level = FenceWatchdog
	}
	for _, h := range c.Hooks {
		for n, on := range h.On {
			h.On[n] = hook.Name(configfile.MatchWord(string(on), string(hook.Primary), string(hook.Mirror), string(hook.Fenced),
				string(hook.Replica), string(hook.Releasing)))
		}
	}
	for n := range c.Instances {
		i := &c.Instances[n]
		i.Engine = configfile.MatchWord(i.Engine, registry.Names()...)
		for _, spec := range registry.All(i.engineSections()) {
			if spec.Normalize != nil {
				spec.Normalize()
			}
		}
	}
}
