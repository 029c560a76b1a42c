// Preloaded into Chromium, so that it hears of no change of this machine's network interfaces. At each one it fails all its
// requests with ERR_NETWORK_CHANGED, also those to localhost, and scenarios with containers add interfaces all the time.
#include <linux/netlink.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

int bind(int fd, const struct sockaddr *address, socklen_t length) {
    struct sockaddr_nl unsubscribed;
    if (address && length == sizeof unsubscribed && address->sa_family == AF_NETLINK) {
        unsubscribed = *(const struct sockaddr_nl *)address;
        unsubscribed.nl_groups = 0;
        address = (const struct sockaddr *)&unsubscribed;
    }
    return syscall(SYS_bind, fd, address, length);
}
