package model

import (
	"encoding/json"
	"errors"
	"fmt"
	neturl "net/url"
	"os"
	"path/filepath"
)

// This file persists an instance's state, other than its transaction logs, in instance.json.

type savedInstance struct {
	Stopped   bool // the endpoint
	NextID    int32
	Databases []savedDatabase
	Sessions  []savedSession
	Watched   []savedWatch
}

type savedDatabase struct {
	Name      string
	ID        int32
	Restoring bool
	Offline   bool
}

// filePath returns the path of a file in the instance's directory.
func (i *Instance) filePath(name string) string { return filepath.Join(i.options.Dir, name) }

func (i *Instance) logFile(db string) string {
	return i.filePath(neturl.PathEscape(foldName(db)) + ".log")
}

const savedFile = "instance.json"

// saveState makes the loop's state durable.
func (i *Instance) saveState() error {
	s := savedInstance{Stopped: i.stopped, NextID: i.nextID}
	for _, d := range i.databases {
		s.Databases = append(s.Databases, savedDatabase{d.name, d.id, d.restoring, i.closed[d]})
	}
	for _, session := range i.sessions {
		s.Sessions = append(s.Sessions, session.savedSession)
	}
	for _, w := range i.watched {
		s.Watched = append(s.Watched, w.savedWatch)
	}
	return i.saveFile(savedFile, s)
}

// saveFile atomically writes a value as JSON to a file in the instance's directory.
func (i *Instance) saveFile(name string, value any) error {
	data, err := json.MarshalIndent(value, "", " ")
	if err == nil {
		err = writeDurably(i.filePath(name), data)
	}
	if err != nil {
		return fmt.Errorf("instance %s cannot write %s: %w", i.options.Name, name, err)
	}
	return nil
}

func writeDurably(path string, data []byte) error {
	file, err := os.OpenFile(path+".new", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(data)
	if err == nil {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// loadState reads the saved state and the transaction logs.
func (i *Instance) loadState() error {
	data, err := os.ReadFile(i.filePath(savedFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	var s savedInstance
	if err == nil {
		err = json.Unmarshal(data, &s)
	}
	if err != nil {
		return fmt.Errorf("instance %s cannot read its state: %w", i.options.Name, err)
	}
	i.stopped, i.nextID = s.Stopped, s.NextID
	for _, saved := range s.Databases {
		d, err := openDatabase(i.logFile(saved.Name), saved.Name, saved.ID)
		if err != nil {
			i.closeFiles()
			return err
		}
		d.restoring, i.closed[d] = saved.Restoring, saved.Offline
		i.databases = append(i.databases, d)
	}
	for _, saved := range s.Sessions {
		i.sessions = append(i.sessions, &session{savedSession: saved, db: i.findDatabase(saved.Database)})
	}
	for _, saved := range s.Watched {
		i.watched = append(i.watched, &watch{savedWatch: saved, connected: map[string]bool{}})
	}
	return nil
}
