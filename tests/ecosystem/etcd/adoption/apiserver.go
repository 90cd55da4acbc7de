// The kube-apiserver of the first control plane, and its ConfigMaps.
package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"time"

	"sternpost/tests/ecosystem/etcd/servers"
)

// apiserverPace is the pause of each writer between two objects.
const apiserverPace = 30 * time.Millisecond

type apiserver struct {
	t          *trial
	configMaps string // the URL
	client     *http.Client
}

type objectMeta struct {
	Name     string `json:"name"`
	Revision int64  `json:"resourceVersion,string,omitempty"`
}

type configMap struct {
	Metadata objectMeta        `json:"metadata"`
	Data     map[string]string `json:"data"`
}

type configMapList struct {
	Metadata objectMeta  `json:"metadata"`
	Items    []configMap `json:"items"`
}

// startApiserver has the flags of kubeadm's manifest, so it knows only the member on its own machine.
func (t *trial) startApiserver(store *node) *apiserver {
	home, address := t.home(1), must(servers.FreePort())
	t.kubeadm(home, "control-plane", "apiserver", "--dry-run")
	t.kubeadm(home, "kubeconfig", "super-admin", "--kubeconfig-dir", home)
	ports := strings.NewReplacer(":2379", ":"+port(store.client), "=6443", "="+port(address))
	flags := append(manifestFlags(filepath.Join(home, "kube-apiserver.yaml"), ports), "--bind-address=127.0.0.1")
	process := t.start("kube-apiserver", os.Getenv("APISERVER_BINARY"), flags...)
	kubeconfig := must(os.ReadFile(filepath.Join(home, "super-admin.conf")))
	pem := func(name string) []byte {
		return must(base64.StdEncoding.DecodeString(string(regexp.MustCompile(name + `: (\S+)`).FindSubmatch(kubeconfig)[1])))
	}
	config := clientConfig(filepath.Join(home, "pki/ca.crt"), must(tls.X509KeyPair(pem("client-certificate-data"), pem("client-key-data"))))
	config.ServerName = "kubernetes"
	a := &apiserver{t, "https://" + address + "/api/v1/namespaces/default/configmaps", &http.Client{Transport: &http.Transport{TLSClientConfig: config}}}
	t.await("the apiserver", func(ctx context.Context) error {
		t.holds(!process.hasEnded(), "the apiserver has ended")
		return a.send(ctx, "POST", "?dryRun=All", configMap{Metadata: objectMeta{Name: "probe"}}, &configMap{})
	})
	return a
}

func (a *apiserver) send(ctx context.Context, method, path string, body, reply any) error {
	request := must(http.NewRequestWithContext(ctx, method, a.configMaps+path, bytes.NewReader(must(json.Marshal(body)))))
	request.Header.Set("Content-Type", "application/json")
	response, err := a.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%d %s %v", response.StatusCode, text, err)
	}
	return json.Unmarshal(text, reply)
}

func (a *apiserver) create(ctx context.Context, name string) (int64, error) {
	var created configMap
	err := a.send(ctx, "POST", "", configMap{objectMeta{Name: name}, map[string]string{"text": string(randomText(1000))}}, &created)
	return created.Metadata.Revision, err
}

func (a *apiserver) list(query string) (list configMapList) {
	a.t.await("a list", func(ctx context.Context) error { return a.send(ctx, "GET", query, nil, &list) })
	return list
}

func (l configMapList) revisions() map[string]int64 {
	revisions := map[string]int64{}
	for _, item := range l.Items {
		revisions[item.Metadata.Name] = item.Metadata.Revision
	}
	return revisions
}

// expectVersions uses resourceVersions from before a move: for a list, and as the condition of updates.
func (a *apiserver) expectVersions(old configMapList) {
	again := a.list(fmt.Sprintf("?resourceVersion=%d&resourceVersionMatch=Exact", old.Metadata.Revision))
	a.t.holds(len(old.Items) > 0 && reflect.DeepEqual(again, old), "the list at %d has changed", old.Metadata.Revision)
	item := old.Items[0]
	update := func() error { return a.send(a.t.ctx, "PUT", "/"+item.Metadata.Name+"?dryRun=All", item, &configMap{}) }
	check(update())
	item.Metadata.Revision--
	stale := update()
	a.t.holds(stale != nil && strings.HasPrefix(stale.Error(), "409"), "an update of an older version gives %v", stale)
}
