"""A command line for every `pyswarm` command, or the reason why a test of the cluster's outputs cannot run it.

The lines run in the directory of the project `shop`. `$name` stands for an entry of `Cluster.values`."""

_LINES = """
    deploy -d -y --no-build --resolve-image never
    deploy --dry-run --no-build
    deploy --dry-run --no-build --reveal
    status
    status shop
    status mill
    why
    why shop
    logs shop_web
    exec -T shop_web true
    ps
    inspect --type service shop_web
    events --since 1 --until $started
    info
    version
    top --no-stream
    stack backups shop
    stack cancel -d shop
    stack close shop--x --from shop
    stack config
    stack deploy-log mill
    stack diff shop
    stack diff shop --reveal
    stack env generate shop NEW
    stack env ls shop
    stack env ls shop --reveal
    stack env set shop STORED=marked-stored
    stack env unset shop STORED
    stack export shop
    stack git deploy -d shop
    stack git disconnect mill
    stack git ls
    stack git pause mill
    stack git resume mill
    stack git webhook mill
    stack copy shop probe --dry-run
    stack history shop
    stack history mill
    stack import compose.yml
    stack keep shop
    stack key shop
    stack logs shop
    stack ls
    stack maintenance off shop
    stack maintenance on shop
    stack open shop
    stack plan
    stack plan --reveal
    stack ps shop
    stack restart -d shop
    stack restore shop --dry-run
    stack restore shop --undo --dry-run
    stack restore shop--x --from shop --dry-run
    stack rm -d -y shop
    stack rollback shop 1 -d -y
    stack rollback shop 1 --dry-run
    stack rollback shop 1 --dry-run --reveal
    stack services shop
    stack status shop
    preview allow shop network shop_net
    preview ls
    preview rm -d shop login
    service create -d --no-resolve-image --name new -e A=marked-written localhost/web marked-written
    service inspect shop_web
    service ls
    service pause shop_web
    service promote -d shop_web
    service ps shop_web shop_worker
    service resume shop_web
    service rm shop_web
    service rollback -d shop_web
    service scale -d shop_web=2
    service start-empty -d shop_worker
    service update -d --no-resolve-image --env-add A=marked-written shop_web
    task inspect $task
    task ls
    node demote $worker
    node inspect $node
    node ls
    node promote $worker
    node ps $node
    node rm --force $worker
    node update --label-add a=b $worker
    network create --opt colour=marked-written new
    network inspect shop_net
    network ls
    network prune -f
    network rm shop_net
    network update --label-add a=b shop_net
    volume backup shop_spare
    volume backups shop_data
    volume copy -d shop_spare shop_data
    volume create --opt o=password=marked-written new
    volume extract shop_data file
    volume files shop_data
    volume inspect shop_spare shop_data
    volume ls
    volume move -d shop_spare $worker
    volume prune -f
    volume purge --all -f
    volume restore -d shop_data
    volume restore --path file shop_data
    volume rm shop_data
    volume update --label-add a=b shop_data
    volume verify shop_spare
    database dump shop_web -o dump.sql
    database load shop_web -i secret.txt
    database upgrade --dry-run shop_web
    domain acme
    domain ca
    domain dns
    domain logs shop.test
    domain ls
    domain renew -d shop.test
    secret create new secret.txt
    secret inspect $secret
    secret ls
    secret rm $secret
    secret update --label-add a=b $secret
    config create new web.env
    config inspect $config
    config ls
    config rm $config
    config update --label-add a=b $config
    image build --build-arg A=marked-buildarg --secret id=a,src=secret.txt .
    image history localhost/web
    image import secret.txt
    image inspect localhost/web
    image load -i secret.txt
    image ls
    image prune -f
    image pull localhost/web
    image push localhost/web
    image rm localhost/web
    image save localhost/web
    image tag localhost/web other
    container cp $task:/file -
    container diff $task
    container inspect $task
    container kill $task
    container pause $task
    container stats --no-stream
    container top $task
    container unpause $task
    compose build
    compose check
    compose commit web
    compose config
    compose cp web:/file -
    compose create --allow-stack --dry-run
    compose down --allow-stack --dry-run
    compose events --since 1 --until $started
    compose exec -T web true
    compose export web
    compose images
    compose init --dry-run
    compose kill --allow-stack --dry-run
    compose logs
    compose ls
    compose pause --allow-stack --dry-run
    compose port web 80
    compose ps
    compose pull --dry-run
    compose push --dry-run
    compose restart --allow-stack --dry-run
    compose rm --allow-stack --dry-run -f
    compose run --dry-run web
    compose scale --allow-stack --dry-run web=2
    compose start --allow-stack --dry-run
    compose stats --no-stream
    compose stop --allow-stack --dry-run
    compose top
    compose unpause --allow-stack --dry-run
    compose up --allow-stack --dry-run
    compose version
    compose volumes
    context export laptop - --user viewer
    context inspect
    context ls
    context show
    join-token worker
    ca
    unlock-key
    swarm update --task-history-limit 3
    notification add new http://$outside/marked-channel
    notification ls
    notification rm chat
    notification test chat
    user create new --role viewer --password-stdin
    user ls
    user password ann --password-stdin
    user rm -y ann
    user sso
    user update ann --role operator
    system df
    system prune -f
    login $outside -u ann --password-stdin
    logout $outside
"""
LINES = [line.strip() for line in _LINES.strip().splitlines()]

NOT_RUN = {
    "acts on a machine or its daemons": "init, join, rejoin, leave, start, setup, upgrade, unlock, backup, restore, "
    "doctor, ui, node add, node reboot, lab up, lab down, lab exec, lab heal, lab kill, lab logs, lab ls, "
    "lab partition, lab start",
    "reads a Docker daemon; tests/unit/cli/migration searches its reports": "migrate",
    "reads nothing from a cluster or a project": "completion, context create, context import, context rm, "
    "context update, context use",
    "waits for a real container, and passes on its output": "run, stack run, port-forward, container rm, "
    "container start, container stop, compose attach, compose wait, compose watch",
}
