package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/windows"
	"golang.org/x/sys/windows/registry"
	"golang.org/x/sys/windows/svc"
	"golang.org/x/sys/windows/svc/mgr"

	"github.com/witnessd/witnessd/agent/engine"
)

// Keys below HKEY_LOCAL_MACHINE.
const (
	servicesKey  = `SYSTEM\CurrentControlSet\Services`
	sqlServerKey = `SOFTWARE\Microsoft\Microsoft SQL Server`
)

func withKey(path string, do func(registry.Key) error) error {
	key, err := registry.OpenKey(registry.LOCAL_MACHINE, path, registry.READ|registry.WOW64_64KEY)
	if err == nil {
		err = errors.Join(do(key), key.Close())
	}
	if err != nil {
		return fmt.Errorf(`read HKLM\%s: %w`, path, err)
	}
	return nil
}

func readNumber(path, name string) (value uint64, err error) {
	err = withKey(path, func(key registry.Key) (err error) {
		value, _, err = key.GetIntegerValue(name)
		return err
	})
	return value, err
}

func keyExists(path string) (bool, error) {
	err := withKey(path, func(registry.Key) error { return nil })
	if errors.Is(err, registry.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

func (s *windowsService) RestartGate(ctx context.Context) (string, error) {
	return joinWarnings(s.checkStarts(ctx))
}

func (s *windowsService) checkStarts(context.Context) ([]engine.Warning, error) {
	own, _, err := readStartSettings(s.name)
	instance := scmInstance{service: own}
	errs := []error{err}
	names, err := listDependents(s.name)
	errs = append(errs, err)
	for _, name := range names {
		dependent, disabled, err := readStartSettings(name)
		if !disabled {
			instance.dependents = append(instance.dependents, dependent)
			errs = append(errs, err)
		}
	}
	instance.restartKey, err = agentRestartKey(s.name)
	errs = append(errs, err)
	if key, err := instanceKey(s.name); err == nil { // a service that is not an instance cannot be clustered
		instance.clustered, err = keyExists(key + `\Cluster`)
		errs = append(errs, err)
	}
	return instance.warnings(), errors.Join(errs...)
}

// readStartSettings returns what could be read even after an error.
func readStartSettings(name string) (s scmService, disabled bool, err error) {
	start, errStart := readNumber(servicesKey+`\`+name, "Start")
	triggered, errTriggers := keyExists(servicesKey + `\` + name + `\TriggerInfo\0`)
	recovers, errActions := hasRestartAction(name)
	s = scmService{name: name, automatic: start == mgr.StartAutomatic, triggered: triggered, recovers: recovers}
	return s, start == mgr.StartDisabled, errors.Join(errStart, errTriggers, errActions)
}

func hasRestartAction(name string) (restarts bool, err error) {
	// Most services have no recovery actions. The value's format is not documented, so the manager must interpret it.
	err = withKey(servicesKey+`\`+name, func(key registry.Key) error {
		_, _, err := key.GetValue("FailureActions", nil)
		if errors.Is(err, registry.ErrNotExist) {
			return nil
		}
		return withService(name, windows.SERVICE_QUERY_CONFIG, func(service *mgr.Service) error {
			actions, err := service.RecoveryActions()
			restarts = slices.ContainsFunc(actions, func(a mgr.RecoveryAction) bool { return a.Type == mgr.ServiceRestart })
			return err
		})
	})
	if err != nil {
		return false, fmt.Errorf("read the recovery actions of service %s: %w", name, err)
	}
	return restarts, nil
}

// instanceKey returns the registry key of the instance that a service runs.
func instanceKey(service string) (string, error) {
	instance, _ := agentServiceName(service)
	var id string
	err := withKey(sqlServerKey+`\Instance Names\SQL`, func(key registry.Key) (err error) {
		id, _, err = key.GetStringValue(instance)
		return err
	})
	return sqlServerKey + `\` + id, err
}

// agentRestartKey returns SQL Server Agent's registry key if the Agent would restart the instance, and otherwise "".
func agentRestartKey(service string) (string, error) {
	_, agent := agentServiceName(service)
	if agent == "" {
		return "", nil
	}
	status, err := serviceStatus(agent)
	if errors.Is(err, windows.ERROR_SERVICE_DOES_NOT_EXIST) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	start, err := readNumber(servicesKey+`\`+agent, "Start")
	if err != nil || (start == mgr.StartDisabled && status.State == svc.Stopped) {
		return "", err
	}
	key, err := instanceKey(service)
	if err != nil {
		return "", err
	}
	key += `\SQLServerAgent`
	restart, err := readNumber(key, "RestartSQLServer")
	switch {
	case errors.Is(err, registry.ErrNotExist): // the option is on by default
		return key, nil
	case err != nil || restart == 0:
		return "", err
	default:
		return key, nil
	}
}

// listDependents returns the services that depend on a service, directly or not, in an order in which they can stop.
// It merges the service control manager's list with the registry's, so that a service missing from one is still found.
func listDependents(name string) ([]string, error) {
	var list []string
	errManager := withService(name, windows.SERVICE_ENUMERATE_DEPENDENTS, func(service *mgr.Service) (err error) {
		list, err = service.ListDependentServices(svc.AnyActivity)
		return err
	})
	var services []string
	errRegistry := withKey(servicesKey, func(key registry.Key) (err error) {
		services, err = key.ReadSubKeyNames(0)
		return err
	})
	direct := map[string][]string{}
	for _, service := range services {
		// Most services have no such value, and one that cannot be read is in the manager's list.
		_ = withKey(servicesKey+`\`+service, func(key registry.Key) error {
			needs, _, err := key.GetStringsValue("DependOnService")
			for _, needed := range needs {
				direct[strings.ToLower(needed)] = append(direct[strings.ToLower(needed)], service)
			}
			return err
		})
	}
	var visit func(string)
	visit = func(name string) {
		dependents := direct[strings.ToLower(name)]
		delete(direct, strings.ToLower(name))
		for _, d := range dependents {
			visit(d)
			if !slices.ContainsFunc(list, func(listed string) bool { return strings.EqualFold(listed, d) }) {
				list = append(list, d)
			}
		}
	}
	visit(name)
	return list, errors.Join(errManager, errRegistry)
}
