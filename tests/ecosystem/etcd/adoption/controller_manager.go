// The kube-controller-manager of the first control plane, which exits if it cannot renew its lease for 10 seconds.
package main

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

func (a *apiserver) startControllerManager() *process {
	t := a.t
	server, _, _ := strings.Cut(a.configMaps, "/api/")
	admin := must(os.ReadFile(filepath.Join(t.home(1), "super-admin.conf")))
	kubeconfig := filepath.Join(t.home(1), "controller-manager.conf")
	onLoopback := regexp.MustCompile(`server: \S+`).ReplaceAll(admin, []byte("server: "+server+"\n    tls-server-name: kubernetes"))
	check(os.WriteFile(kubeconfig, onLoopback, 0o600))
	manager := t.start("kube-controller-manager", os.Getenv("CONTROLLER_MANAGER_BINARY"), "--kubeconfig="+kubeconfig,
		"--secure-port=0", "--flex-volume-plugin-dir="+filepath.Join(t.dir, "plugins"))
	t.holds(a.renewsLease(manager), "the controller manager has ended")
	return manager
}

// renewsLease waits until the controller manager has renewed its lease, or has ended.
func (a *apiserver) renewsLease(manager *process) bool {
	server, _, _ := strings.Cut(a.configMaps, "/api/")
	leases := apiserver{a.t, server + "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases", a.client}
	began := time.Now()
	a.t.until("a renewal of the lease", func() bool {
		var lease struct{ Spec struct{ RenewTime time.Time } }
		ctx, cancel := context.WithTimeout(a.t.ctx, 5*time.Second)
		defer cancel()
		err := leases.send(ctx, "GET", "/kube-controller-manager", nil, &lease)
		return manager.hasEnded() || err == nil && lease.Spec.RenewTime.After(began)
	})
	return !manager.hasEnded()
}
