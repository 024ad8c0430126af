"""Stands in for kube-proxy and the cluster's DNS: TCP relays on the Services' addresses, and a hosts file."""

import contextlib
import random
import socket
import threading

from control_plane import call

DEFAULT = "namespaces/default"


def background(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def copy(source, destination):
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            destination.sendall(data)
    with contextlib.suppress(OSError):
        destination.shutdown(socket.SHUT_WR)


def relay(client, targets):
    with client, contextlib.suppress(OSError, IndexError), socket.create_connection(random.choice(targets)) as server:
        background(copy, client, server)
        copy(server, client)


class Services:
    def __init__(self, api, hosts):
        self.api, self.hosts = api, hosts
        # (address, port) of a Service -> those of its ready endpoints in the same address family
        self.targets = {}
        hosts.write_text("127.0.0.1 localhost\n")
        call(f"mount --bind {hosts} /etc/hosts")

    def endpoints(self, service, port):
        """Address, port and host name of each ready endpoint."""
        path = f"/apis/discovery.k8s.io/v1/{DEFAULT}/endpointslices?labelSelector=kubernetes.io/service-name={service}"
        return [
            (endpoint["addresses"][0], target["port"], endpoint.get("hostname"))
            for part in self.api.get(path)["items"]
            for target in part["ports"] or []
            for endpoint in part["endpoints"] or []
            if target["name"] == port and endpoint["conditions"]["ready"]
        ]

    def sync(self):
        lines = ["127.0.0.1 localhost"]
        for service in self.api.get(f"/api/v1/{DEFAULT}/services")["items"]:
            name, port = service["metadata"]["name"], service["spec"]["ports"][0]
            endpoints = self.endpoints(name, port["name"])
            for address in service["spec"]["clusterIPs"]:
                if address == "None":
                    lines += [f"{ip} {host}.{name}" for ip, _, host in endpoints if host]
                    continue
                lines.append(f"{address} {name} {name}.default.svc")
                front = (address, port["port"])
                is_new = front not in self.targets
                self.targets[front] = [it[:2] for it in endpoints if (":" in it[0]) == (":" in address)]
                if is_new:
                    self.listen(front)
        # In place and at a constant size: the file is mounted, and must never be seen empty.
        with open(self.hosts, "r+") as file:
            file.write("\n".join(lines).ljust(4000, "\n"))

    def listen(self, front):
        is_v6 = ":" in front[0]
        call(f"ip address replace {front[0]} dev lo {'nodad' if is_v6 else ''}")
        listener = socket.create_server(front, family=socket.AF_INET6 if is_v6 else socket.AF_INET)

        def accept():
            while True:
                background(relay, listener.accept()[0], self.targets[front])

        background(accept)
