package lab

import (
	"errors"
	"os"
	"sync"
)

// cache holds what the fleets of one process share.
var cache struct {
	sync.Mutex
	enabled bool
	dirs    map[string]string
}

// EnableCache makes the fleets of this process build their programs only once, and its labs initialize each kind of
// database only once. Call remove after the last fleet is closed.
func EnableCache() (remove func()) {
	cache.Lock()
	defer cache.Unlock()
	cache.enabled, cache.dirs = true, map[string]string{}
	return func() {
		cache.Lock()
		defer cache.Unlock()
		for _, dir := range cache.dirs {
			_ = os.RemoveAll(dir)
		}
		cache.enabled = false
	}
}

// fillOnce returns the directory that fill has filled for the key. Without a cache, it fills and returns own.
func fillOnce(key, own string, fill func(dir string) error) (string, error) {
	if cache.Lock(); !cache.enabled {
		cache.Unlock()
		return own, fill(own)
	}
	defer cache.Unlock()
	if cache.dirs[key] == "" {
		dir, err := os.MkdirTemp("", "witness-cache")
		if err != nil {
			return "", err
		}
		if err := fill(dir); err != nil {
			return "", errors.Join(err, os.RemoveAll(dir))
		}
		cache.dirs[key] = dir
	}
	return cache.dirs[key], nil
}

// fillData creates the host's data directory from [Setup.Template], from the cache or with initialize. Only the first
// primary of a lab uses the cache, so that every other new database has an identity of its own.
func (h *Host) fillData(data, key string, initialize func(dir string) error) (err error) {
	template := h.Made.Template
	if template == "" && !h.useCache {
		return initialize(data)
	}
	if h.useCache = false; template == "" {
		if template, err = fillOnce(key, data, initialize); err != nil || template == data {
			return err
		}
	}
	return run("cp", "-a", template, data)
}
