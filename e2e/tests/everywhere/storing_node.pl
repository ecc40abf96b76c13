# A mock node that stores each request for /add/ID as a block: storing_node.pl DEFECT
# Only a power loss reveals these defects:
#   missing-sync     never syncs its blocks
#   rare-sync        syncs only its first block
#   unsynced-rename  replaces its settings with a file that it has not synced
#   early-answer     acknowledges a block before it has synced it
my ($defect) = @ARGV;
$| = 1;
$SIG{PIPE} = 'IGNORE';

# The image has no modules, so this uses the number of fsync on x86-64.
sub fsync {
    syscall(74, fileno shift) == 0 or die "cannot sync: $!\n";
}

sub save_settings {
    open(my $file, '>', 'data/settings.new') or die "cannot write: $!\n";
    syswrite($file, "{}\n") or die "cannot write: $!\n";
    fsync($file) if $defect ne 'unsynced-rename';
    rename('data/settings.new', 'data/settings') or die "cannot write: $!\n";
}

my $hours = 0;
sub log_clock_steps {
    my $now = 0 + sprintf('%.0f', (time - $^T) / 3600);
    return if $now == $hours;
    $hours = $now;
    system($^X, '-e', 'printf qq(clock: node %+d h, child %+.0f h\n), $ARGV[1], (time - $ARGV[0]) / 3600', $^T, $hours);
}

sub answer {
    my ($client, $body) = @_;
    my $status = defined $body ? '200 OK' : '404 Not Found';
    print $client "HTTP/1.0 $status\r\nContent-Length: ", length "$body", "\r\n\r\n$body";
    close $client;
}

die "the settings are empty\n" if -z 'data/settings';
open(my $store, '+>>', 'data/blocks') or die "cannot write: $!\n";
seek($store, 0, 0);
my @blocks = grep { /\n/ } <$store>;
die "a block is damaged\n" if grep { /\0/ } @blocks;
# A torn write can leave a part of the last line.
truncate($store, length join('', @blocks)) or die "cannot write: $!\n";
fsync($store) if $defect ne 'missing-sync';

my ($af_inet, $sock_stream, $sol_socket, $so_reuseaddr) = (2, 1, 1, 2);
socket(my $server, $af_inet, $sock_stream, 0) or die $!;
setsockopt($server, $sol_socket, $so_reuseaddr, 1) or die $!;
bind($server, pack('S n x12', $af_inet, 26601)) or die $!;
listen($server, 256) or die $!;
$/ = "\r\n\r\n";
vec(my $listening, fileno $server, 1) = 1;
my @adds;
while (1) {
    # Reads go first. In one queue with the load's many calls, they would fall behind for good on a slow disk.
    if (!@adds or select(my $ready = $listening, undef, undef, 0) > 0) {
        accept(my $client, $server) or last;
        my ($call, $argument) = <$client> =~ m{^GET /(\w+)/?(\d*)};
        log_clock_steps();
        if ($call eq 'add') {
            push @adds, [$client, $argument];
        } else {
            answer($client, $call eq 'block' ? $blocks[$argument - 1] : scalar @blocks);
        }
        next;
    }
    my ($client, $argument) = @{shift @adds};
    # Each block has a page of its own, so that it needs new space and rewrites no earlier block.
    push @blocks, sprintf("%-4095s\n", qq("id-$argument"));
    syswrite($store, $blocks[-1]) or die "cannot write: $!\n";
    answer($client, $blocks[-1]) if $defect eq 'early-answer';
    # An unsynced file becomes durable after 30 s, so that defect needs a recent one.
    save_settings() if @blocks == 1 or $defect eq 'unsynced-rename';
    fsync($store) if $defect eq 'rare-sync' ? @blocks == 1 : $defect ne 'missing-sync';
    answer($client, $blocks[-1]) if $defect ne 'early-answer';
}
